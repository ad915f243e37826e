"""Asks for the keys of SAs of this kernel. `test_key_teller` runs it where there are no others."""

import socket
import subprocess
from ipaddress import IPv4Address, ip_address

import pytest
import trio

from gossipsa.agent.key_teller import HIDDEN, KeyTeller, start_key_teller
from gossipsa.agent.privileges import keep_capabilities
from gossipsa.core.model.ticket_datagrams import channel_key
from gossipsa.errors import KernelError

_GCM, _CBC, _HMAC = (bytes(range(first, first + count)) for first, count in ((1, 20), (50, 32), (90, 32)))
_SA = "ip xfrm state add src {source} dst {gateway} proto esp spi {spi} mode tunnel reqid 1"
_HIDDEN = bytes(20)
"""As a kernel in lockdown shows every key."""
_COMMANDS = f"""
{_SA} mark 5 mask 255 aead 'rfc4106(gcm(aes))' 0x{_GCM.hex()} 128
{_SA} enc 'cbc(aes)' 0x{_CBC.hex()} auth-trunc 'hmac(sha256)' 0x{_HMAC.hex()} 128
{_SA} aead 'rfc4106(gcm(aes))' 0x{_HIDDEN.hex()} 128
""".strip().splitlines()
GATEWAY, GATEWAY_6 = ip_address("192.0.2.1"), ip_address("2001:db8::1")


def main() -> None:
    gateways = (GATEWAY, GATEWAY_6, GATEWAY)
    for spi, (gateway, command) in enumerate(zip(gateways, _COMMANDS, strict=True), start=256):
        source = "192.0.2.9" if isinstance(gateway, IPv4Address) else "2001:db8::9"
        subprocess.run(["sh", "-ec", command.format(source=source, gateway=gateway, spi=spi)], check=True)
    channel = start_key_teller()
    keep_capabilities()
    trio.run(_ask, channel)


async def _ask(channel: socket.socket) -> None:
    teller = KeyTeller(channel)
    assert await teller.key_of(256, GATEWAY) == channel_key(_GCM, b"")
    assert await teller.key_of(257, GATEWAY_6) == channel_key(_CBC, _HMAC)
    assert await teller.key_of(257, GATEWAY) is None
    assert await teller.key_of(259, GATEWAY) is None
    with pytest.raises(KernelError) as refused:
        await teller.key_of(258, GATEWAY)
    assert str(refused.value) == HIDDEN
    print("all keys are right")


if __name__ == "__main__":
    main()
