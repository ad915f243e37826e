"""What a gateway has of clients, in its kernel, its charon and its daemon."""

import contextlib
import re
import time
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path

import msgspec

from tests.lab.acceptance.deployment import INTERNET
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.matrix.mesh import ask_status
from tests.lab.acceptance.network import ip, shell
from tests.lab.vici_client import Message, ViciClient

_KERNEL = "ip -o xfrm state list nokeys; ip -o xfrm policy; ip route show table all proto 118"
_RESERVATION = re.compile(r"spi 0x(?!0{8})\w{8} reqid 0 (?!.*\b(aead|enc) )")
RESERVED_SPIS = "reserved SPIs"


def vici_of(gateway: Gateway) -> ViciClient:
    return ViciClient(gateway.running_path("/run/charon.vici"), timeout_s=5)


def has_charon(gateway: Gateway) -> bool:
    """Tell whether it is up, and its charon answers."""
    if gateway.is_up:
        with contextlib.suppress(OSError), vici_of(gateway) as vici:
            return bool(vici.request("version"))
    return False


def has_ha_pools(gateway: Gateway) -> bool:
    return "pools" in gateway.path("/etc/strongswan.d/gossipsa.conf").read_text()


def ike_sas(gateways: Iterable[Gateway]) -> dict[str, list[tuple[Gateway, Message]]]:
    """Return the IKE_SAs in the gateways' charons by the peer's identity, without unfinished handshakes."""
    found = defaultdict(list)
    for gateway in gateways:
        with vici_of(gateway) as vici:
            for _, sa in vici.list_sas():
                if sa["state"] != "CONNECTING":
                    found[sa["remote-id"]].append((gateway, sa))
    return found


def esp_peers(gateways: Iterable[Gateway]) -> set[str]:
    listed = "".join(ip(each.name, "xfrm state list nokeys") for each in gateways)
    return set(re.findall(r"^src (\S+)", listed, re.MULTILINE))


def identities(gateways: Iterable[Gateway]) -> dict[str, str]:
    """Return the identity for each client ID that a gateway knows."""
    statuses = filter(None, map(ask_status, gateways))
    return {each.client: each.identity for status in statuses for each in status.clients}


def protected(gateways: Iterable[Gateway]) -> dict[str, tuple[str, ...]]:
    """Return the virtual IPs of the identities that `gossipsa clients` shows as protected."""
    found: dict[str, tuple[str, ...]] = {}
    for status in filter(None, map(ask_status, gateways)):
        for each in status.clients:
            if each.movable:
                found[each.identity] = found.get(each.identity, ()) + each.virtual_addresses
    return found


def leftovers(gateway: Gateway) -> dict[str, int]:
    """Count what must be gone once all clients are.

    Guards, which have no template, and the routes of service addresses and their pools are meant to stay.
    """
    lines = shell(_KERNEL, namespace=gateway.name).splitlines()
    status = ask_status(gateway)
    reserved = sum("replay-window" in each and bool(_RESERVATION.search(each)) for each in lines)
    counts = {
        "SAs": sum("replay-window" in each for each in lines) - reserved,
        RESERVED_SPIS: reserved,
        "policies": sum("tmpl" in each for each in lines),
        "routes": sum(not each.startswith("src ") and " dev gossipsa" not in each for each in lines),
        "IKE_SAs": sum(map(len, ike_sas([gateway]).values())),
        "unanswered status requests": int(status is None),
        "records": len(status.clients) if status else 0,
        "leases": sum(each.leases for each in status.pools) if status else 0,
    }
    return {f"{what} on {gateway.name}": count for what, count in counts.items() if count}


def started_s(gateway: Gateway) -> float:
    """Return when its gossipsa last became ready, by the lab's wall clock."""
    microseconds = gateway.run("systemctl show -P ActiveEnterTimestampMonotonic gossipsa").stdout
    return time.time() - time.monotonic() + int(microseconds) / 1e6


def keep(gateways: Iterable[Gateway], file: Path) -> None:
    """Write down the gateways' state, for whoever looks into a failure."""
    with file.open("w") as out:
        for router in ("core", INTERNET):
            print(f"== {router}", shell("ip route", namespace=router), sep="\n", file=out)
        for gateway in gateways:
            print(f"== {gateway.name}", file=out)
            print(gateway.run(f"ip -br address; {_KERNEL}; timeout 5 swanctl --list-sas").stdout, file=out)
            print(msgspec.json.encode(ask_status(gateway)).decode(), file=out)
