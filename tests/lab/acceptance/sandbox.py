"""Looks at a gateway from within its daemon's sandbox."""

from typing import Any

from tests.lab.acceptance.gateway import Gateway

_PID = "$(systemctl show --value -p MainPID gossipsa)"
_KEYS = "grep -rlsE 'BEGIN.*PRIVATE KEY|^gossipsa-authority-key' /etc/gossipsa"
_CHARON_KEYS = "grep -rls 'BEGIN.*PRIVATE KEY' /etc/swanctl /etc/ipsec.d"
_WRITABLE = "find /proc/sys/net/ipv4/ip_forward /proc/sys/kernel/core_pattern -writable"


def inspect_sandbox(gateway: Gateway) -> dict[str, Any]:
    def words(command: str) -> list[str]:
        return gateway.run(command).stdout.split()

    return {
        "keys": words(_KEYS),
        "visible_keys": words(f"nsenter -m -t {_PID} {_KEYS}"),
        "hidden_charon_keys": sorted(
            {*words(_CHARON_KEYS)} - {*words(f"nsenter -m -t {_PID} {_CHARON_KEYS}")}
        ),
        "writable": words(f"nsenter -m -t {_PID} {_WRITABLE}"),
        "seccomp": words(f"grep Seccomp /proc/{_PID}/status"),
    }
