"""Stock charons without gossipsa run their timers, for a comparison with the simulator's model of them."""

import contextlib
import dataclasses
import os
import re
import signal
import socket
import subprocess
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from gossipsa.backends.strongswan.ha.ha_attributes import Attribute, MessageType, wire_formats_of_version
from gossipsa.backends.strongswan.ha.ha_codec import HaMessage, decode, encode, format_of
from tests.lab import topology
from tests.lab.laboratory import Laboratory
from tests.lab.namespaces import socket_in
from tests.lab.strongswan import CHILD, ESP_PROPOSAL, GATEWAY_ID, IKE_PROPOSAL, Charon
from tests.lab.vici_client import Message

UNTIL_S, QUIET_FROM_S, AWAY_S = 230, 10, (35, 70)
TALKS, IDLE, SILENT, AWAY = "talks", "idle", "silent", "away"
"""A client talks until the end, or becomes idle or silent. One that is away never talks."""


@dataclasses.dataclass(frozen=True)
class Case:
    habit: str
    settings: str
    """Of its connection on the gateway."""


_FIXED = "rand_time=0 child.rand_time=0"
CASES = {
    "ike_rekey": Case(TALKS, f"rekey_time=50 over_time=20 {_FIXED}"),
    "child_rekey": Case(TALKS, f"child.rekey_time=50 child.life_time=70 {_FIXED}"),
    "both_rekeys": Case(TALKS, f"rekey_time=40 over_time=20 child.rekey_time=67 child.life_time=90 {_FIXED}"),
    "child_expiry": Case(TALKS, f"child.rekey_time=0 child.life_time=50 {_FIXED}"),
    "silent_at_reauth": Case(SILENT, f"reauth_time=30 rekey_time=0 over_time=20 {_FIXED}"),
    "dpd_with_traffic": Case(TALKS, "dpd_delay=50"),
    "dpd_when_idle": Case(IDLE, "dpd_delay=50"),
    "active": Case(TALKS, "child.inactivity=40"),
    "inactive": Case(IDLE, "child.inactivity=40"),
    "inactive_across_rekeys": Case(
        IDLE, f"child.inactivity=40 child.rekey_time=27 child.life_time=50 {_FIXED}"
    ),
    "silent_at_dpd": Case(SILENT, "dpd_delay=30"),
    "silent_at_ike_rekey": Case(SILENT, f"rekey_time=30 over_time=30 {_FIXED}"),
    "silent_at_child_rekey": Case(SILENT, f"child.rekey_time=30 child.life_time=60 {_FIXED}"),
    "imported_ike_sa": Case(AWAY, f"rekey_time=45 over_time=15 {_FIXED}"),
    "imported_child_sa": Case(AWAY, f"child.rekey_time=45 child.life_time=60 {_FIXED}"),
    "imported_hard_lifetime": Case(AWAY, f"child.rekey_time=0 child.life_time=60 {_FIXED}"),
    "imported_inactivity": Case(AWAY, "child.inactivity=50"),
    "imported_dpd": Case(AWAY, "dpd_delay=50"),
    "stale_rekey_job": Case(AWAY, f"rekey_time=85 over_time=60 {_FIXED}"),
    "stale_delete_job": Case(AWAY, f"rekey_time=60 over_time=30 {_FIXED}"),
}
RANDOM_IKE = "rekey_time=16 rand_time=12 over_time=20"
RANDOM_CHILD = "child.rekey_time=16 child.rand_time=12 child.life_time=40"
RANDOM = {
    f"random_{kind}_{number}": Case(TALKS, settings)
    for kind, settings in (("ike", RANDOM_IKE), ("child", RANDOM_CHILD))
    for number in range(6)
}
_ALL = CASES | RANDOM
_SECRET = {"identities": "%any", "secret": "lab-key-of-all-timers"}
_HA_PORT, _SEGMENTS = 4510, range(1, 17)
_LINES = {
    "ike-rekey": "queueing IKE_REKEY task",
    "ike-negotiated": r"IKE_SA \S+ rekeyed between",
    "ike-expiry": "queueing IKE_DELETE task",
    "dpd": "sending DPD request",
    "inactivity": "seconds of (CHILD_SA )?inactivity",
    "gave-up": "giving up after",
}
"""The model's names for what charon logs."""


def charon_timers(results: Path) -> dict[str, Any]:
    """Log when each timer strikes. Gateway b loses its IKE_SAs by HA messages, and later imports them."""
    with Laboratory(results, clients=0, bystanders=0) as lab, contextlib.ExitStack() as stack:
        _configure(lab)
        link = stack.enter_context(socket_in("b", lambda: socket.socket(type=socket.SOCK_DGRAM)))
        link.bind(("127.0.0.1", _HA_PORT))
        lab.start_gateways()
        began_s = time.time()
        for host in (lab.client_host, lab.bystander_host):
            host.wait_ready()
        time.sleep(2)
        pings = [(_ALL[name].habit, _ping(sa)) for name, sa in lab.gateways["a"].sas()]
        for _, ping in pings:
            stack.callback(ping.kill)

        time.sleep(began_s + QUIET_FROM_S - time.time())
        os.kill(lab.bystander_host.pid, signal.SIGSTOP)
        for ping in (ping for habit, ping in pings if habit != TALKS):
            ping.kill()
        time.sleep(began_s + AWAY_S[0] - time.time())
        _remove_and_import(link, lab.gateways["b"], import_s=began_s + AWAY_S[1])
        time.sleep(began_s + UNTIL_S + 2 - time.time())
        return {"events": _events(lab.gateways["a"]) | _events(lab.gateways["b"])}


def _configure(lab: Laboratory) -> None:
    for name, case in _ALL.items():
        gateway = topology.GATEWAY["b" if case.habit == AWAY else "a"]
        words = case.settings.split()
        served = _connection(
            name,
            f"pools = leases\nlocal_addrs = {gateway.outside(4)}\n"
            + "\n".join(each for each in words if not each.startswith("child.")),
            f"local_ts = {lab.kind.inner_networks}\n"
            + "\n".join(each.removeprefix("child.") for each in words if each.startswith("child.")),
            ids=(GATEWAY_ID, name),
        )
        lab.gateways[gateway.name].add(served, **_SECRET)
        own = _connection(
            name,
            # Without encapsulation, it depends on charon's version whether ESP postpones DPD.
            f"remote_addrs = {gateway.outside(4)}\nvips = 0.0.0.0\nrekey_time = 0\nencap = yes",
            f"remote_ts = {lab.kind.inner_networks}\nrekey_time = 0\nstart_action = start",
            ids=(name, GATEWAY_ID),
        )
        (lab.bystander_host if case.habit == SILENT else lab.client_host).add(own, **_SECRET)
    for charon in lab.gateways.values():
        file = charon.directory / "strongswan.conf"
        file.write_text(file.read_text().replace("default = 1", "default = 1\nike = 2\nike_name = yes"))
        # Between two CHILD_SAs, a plain gateway forwards the server's pings in the clear.
        drop = "FORWARD -p icmp -m policy --dir out --pol none -d {} -j DROP"
        rule = drop.format(topology.GATEWAY[charon.namespace].pool)
        topology.in_namespace(charon.namespace, ["iptables-legacy", "-A", *rule.split()])


def _connection(name: str, options: str, child_options: str, *, ids: tuple[str, str]) -> str:
    return f"""
    {name} {{
        {options}
        proposals = {IKE_PROPOSAL}
        local {{
            auth = psk
            id = {ids[0]}
        }}
        remote {{
            auth = psk
            id = {ids[1]}
        }}
        children {{
            {CHILD} {{
                {child_options}
                esp_proposals = {ESP_PROPOSAL}
            }}
        }}
    }}"""


def _ping(sa: Message) -> subprocess.Popen[bytes]:
    command = ["ip", "netns", "exec", "server", "ping", "-n", "-i0.5", sa["remote-vips"][0]]
    return subprocess.Popen(command, stdout=subprocess.DEVNULL)


def _remove_and_import(link: socket.socket, charon: Charon, *, import_s: float) -> None:
    """Act as charon's HA peer, which hands back the messages that charon has sent."""
    exported = []
    with contextlib.suppress(BlockingIOError):
        while True:
            exported.append(link.recv(65535, socket.MSG_DONTWAIT))
    with charon.vici() as vici:
        wire_format = format_of(exported[0], wire_formats_of_version(vici.request("version")["version"]))
    messages = [it for each in exported if (it := decode(each, wire_format)).type < MessageType.SEGMENT_DROP]

    def send(message: HaMessage) -> None:
        link.sendto(encode(message, wire_format), ("127.0.0.2", _HA_PORT))

    for added in (each for each in messages if each.type is MessageType.IKE_ADD):
        named = tuple(each for each in added.attributes if each[0] is Attribute.IKE_ID)
        send(HaMessage(MessageType.IKE_DELETE, named))
    time.sleep(import_s - time.time())
    for message in messages:
        send(message)
    for kind in (MessageType.SEGMENT_TAKE, MessageType.SEGMENT_DROP):
        send(HaMessage(kind, tuple((Attribute.SEGMENT, each) for each in _SEGMENTS)))


def _events(charon: Charon) -> dict[str, list[tuple[float, str]]]:
    """Return each case's events, in seconds since it connected."""
    events: dict[str, list[tuple[float, str]]] = defaultdict(list)
    connected_s: dict[str, float] = {}
    for at_s, name, event in _logged(charon.log.read_text()):
        since_s = round(at_s - connected_s.setdefault(name, at_s), 1)
        # charon also ends an inactive IKE_SA by queueing a DELETE.
        if event and not (event == "ike-expiry" and events[name][-1:] == [(since_s, "inactivity")]):
            events[name].append((since_s, event))
    return {name: events[name] for name in connected_s}


def _logged(log: str) -> Iterator[tuple[float, str, str]]:
    """Yield the time, case and event of each line about a case. Most lines have no event."""
    children: dict[str, tuple[str, str]] = {}
    """For each SPI, its case and its CHILD_SA. The kernel reports the lifetimes of both of its SPIs."""
    reported: set[tuple[str, str]] = set()
    ike_sas: dict[str, set[str]] = defaultdict(set)
    for at, named, text in re.findall(r"(?m)^([\d.]+) \d+\[\w+\] (?:<(\w+)\|\d+> )?(.*)", log):
        name = named
        event = next((event for event, pattern in _LINES.items() if re.search(pattern, text)), "")
        if found := re.search(r"established with SPIs (\w+)_i (\w+)_o", text):
            children |= dict.fromkeys(found.groups(), (name, found[1]))
        elif found := re.search(r"creating (rekey|delete) job for CHILD_SA ESP/0x(\w+)", text):
            # An SPI that was reserved for an unanswered rekey expires too.
            name, child = children.get(found[2], ("", ""))
            if (child, found[1]) not in reported:
                event = "child-rekey" if found[1] == "rekey" else "child-expiry"
            reported.add((child, found[1]))
        elif found := re.search(r"IKE_SA (\S+) state change: .* => (ESTABLISHED|PASSIVE)", text):
            ike_sas[name].add(found[1])
        elif (found := re.search(r"IKE_SA (\S+) .* => DESTROYING", text)) and found[1] in ike_sas[name]:
            ike_sas[name].remove(found[1])
            event = "" if ike_sas[name] else "gone"
        if name in _ALL:
            yield float(at), name, event
