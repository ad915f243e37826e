"""A client that refuses rekeys goes through a night of maintenance, and then runs out of numbers."""

import time
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.capture import Capture, repeated_sequence_numbers
from tests.lab.client_kind import ClientKind
from tests.lab.laboratory import Laboratory
from tests.lab.lost_lanes import lose_lanes
from tests.lab.strongswan import CHILD, Charon, ClientConnection, client_charon
from tests.lab.traffic.plain_ping import PlainPing
from tests.lab.waiting import wait_until

_KIND = ClientKind(service="lan", is_masqueraded=True)
_GROUP = "-modp3072"
"""The gateways lack this group. IKE_AUTH ignores it, so only later CHILD_SAs fail."""
_LATER_CHILD = "later"
"""Lacks the group. Loaded from the start, because a reload of strongSwan 6 deletes childless IKE_SAs."""
_MOVES = 10
_TIMEOUT_S = 30.0
_DELETION_TIMEOUT_S = 90.0


def refused_rekeys(results: Path) -> dict[str, Any]:
    """A pair: ten drains with reboots, an upgrade halfway, and a last move without lanes."""
    with Laboratory(results, clients=0, bystanders=0, newcomers=1, kind=_KIND) as lab:
        lab.start_gateways()
        lab.start_gossipsa()
        lab.power_cut("c")
        host = topology.add_client_host("refuser", 11)
        topology.masquerade(host)
        capture = Capture(host.name, host.wan, lab.scratch / "refuser.pcap")
        connection = ClientConnection(name=lab.newcomers[0].name, gateway="a", waits=True)
        charon = client_charon(host, lab.scratch, clients=[connection], kind=_KIND)
        swanctl = charon.swanctl_directory / "swanctl.conf"
        proposals = f"esp_proposals = {connection.esp_proposal}"
        _edit(swanctl, proposals, proposals + _GROUP)
        later = f"{_LATER_CHILD} {{\n remote_ts = {_KIND.inner_networks}\n {proposals}\n }}"
        _edit(swanctl, "children {", f"children {{\n {later}")
        # Like Windows, it cannot be told to reconnect.
        _edit(charon.directory / "strongswan.conf", "reuse_ikesa = no", "follow_redirects = no")
        charon.start()
        charon.wait_ready()
        _initiate(charon, CHILD)
        wait_until(charon.established_children, timeout_s=_TIMEOUT_S, what="the client")
        source = charon.sas()[0][1]["local-vips"][0]
        # Without a CHILD_SA, a strongSwan client would send from its virtual IP in the clear.
        block = f"ip xfrm policy add src {source} dir out priority {1 << 30} action block"
        topology.in_namespace(host.name, block.split())
        ping = PlainPing(
            host.name, topology.SERVER_ADDRESS, source=source, interval_ms=100, output=lab.scratch / "ping"
        )

        def has_traffic() -> bool:
            start_ns = time.time_ns()
            while time.time_ns() - start_ns < 10**10 and not ping.has_replies_after(start_ns + 10**8):
                time.sleep(0.1)
            return ping.has_replies_after(start_ns + 10**8)

        first, served = _spis(charon), []
        owner, standby = "a", "b"
        for move in range(_MOVES):
            for name in (owner, standby) if move == _MOVES // 2 else ():
                _wait_for_copy(lab, owner)
                lab.nodes[name].replace()
                time.sleep(3)
            _wait_for_copy(lab, owner)
            _drain(lab, owner, to=standby)
            lab.power_cut(owner)
            served.append(has_traffic())
            lab.power_on(owner, without_power=("c",))
            lab.nodes[owner].command("undrain", timeout_s=_TIMEOUT_S)
            owner, standby = standby, owner
        after_night = _spis(charon)

        lose_lanes(lab, owner=owner, standby=standby, clients=1)
        listing = lab.nodes[owner].command("clients", timeout_s=_TIMEOUT_S).stdout
        _drain(lab, owner, to=standby)
        wait_until(lambda: not _spis(charon)["children"], timeout_s=_DELETION_TIMEOUT_S, what="the deletion")
        # Windows would now create a CHILD_SA by itself.
        _initiate(charon, _LATER_CHILD)
        recovered = has_traffic()
        ping.stop()
        packets = capture.stop()
        return {
            "served": served,
            "spis": {"first": first, "after_night": after_night, "last": _spis(charon)},
            "listing_without_lanes": listing,
            "recovered": recovered,
            "esp_packets": len(packets.esp),
            "repeated_sequence_numbers": repeated_sequence_numbers(packets.esp),
        }


def _edit(file: Path, old: str, new: str) -> None:
    assert old in file.read_text()
    file.write_text(file.read_text().replace(old, new))


def _initiate(charon: Charon, child: str) -> None:
    with charon.vici() as vici:
        vici.request("initiate", {"child": child, "timeout": "-1"})


def _spis(charon: Charon) -> dict[str, list[str]]:
    sas = [sa for _, sa in charon.sas()]
    return {
        "ike": [sa["initiator-spi"] for sa in sas],
        "children": [child["spi-in"] for sa in sas for child in sa.get("child-sas", {}).values()],
    }


def _wait_for_copy(lab: Laboratory, owner: str) -> None:
    wait_until(lambda: lab.nodes[owner].clients_with_copies(1) == 1, timeout_s=_TIMEOUT_S, what="the copy")


def _drain(lab: Laboratory, owner: str, *, to: str) -> None:
    done = lab.nodes[owner].command("drain", "--wait", timeout_s=2 * _TIMEOUT_S)
    print(f"{time.monotonic():.0f} drain of {owner}: {done.stdout}{done.stderr}", flush=True)
    lab.wait_until_held("a", by=to, timeout_s=_TIMEOUT_S)
