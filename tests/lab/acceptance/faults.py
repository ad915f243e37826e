"""The three sites with BIRD, where one standby has one fault after another that `gossipsa verify` must find.

Each fault is then repaired as the command suggests, and the usual power cuts follow.
"""

import json
import re
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.lab.acceptance.clients import Client
from tests.lab.acceptance.console import Operator
from tests.lab.acceptance.deployment import INTERNET
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.manual import Command, Edit
from tests.lab.acceptance.network import ip, shell
from tests.lab.acceptance.three_sites import SitesWithBird
from tests.lab.acceptance.traffic import Flow
from tests.lab.clear_text import ClearPacket

OWNER, STANDBY = "amsterdam", "brussels"
_REPORTED_S = 10
_WEB = "198.18.0.80"
"""A host on the internet, which clients reach through masquerading."""
_OWN_POOL, _ALL_POOLS = "10.99.2.0/24", "10.99.0.0/16"
_MASQUERADE = f"iptables-legacy -t nat -{{}} POSTROUTING -s {{}} -d {_WEB} -j MASQUERADE"


class SitesWithFaults(SitesWithBird):
    def build_network(self, scratch: Path) -> None:
        super().build_network(scratch)
        ip(INTERNET, f"address add {_WEB}/32 dev lo")

    def is_routed(self, gateway: Gateway) -> bool:
        check, add = (_MASQUERADE.format(action, _ALL_POOLS) for action in "CA")
        shell(f"{check} 2>/dev/null || {add}", namespace=gateway.name)
        return super().is_routed(gateway)

    def flows(self, clients: Mapping[str, Client], gateways: Sequence[Gateway]) -> list[Flow]:
        roads = {name: each for name, each in clients.items() if name.startswith("road")}
        to_web = [Flow(f"{name} > web", name, each.address, _WEB) for name, each in roads.items()]
        return [*super().flows(clients, gateways), *to_web]

    def is_expected(self, packet: ClearPacket) -> bool:
        return _WEB in (packet.source, packet.destination)

    def try_faults(self, operator: Operator) -> dict[str, Any]:
        def verify(*options: str) -> dict[str, Any]:
            began_s = time.monotonic()
            done = operator.type(OWNER, " ".join(("gossipsa verify", *options, self.server, _WEB)))
            return {
                "exit": done.returncode,
                "took_s": round(time.monotonic() - began_s, 1),
                "text": done.stdout,
            }

        found: dict[str, Any] = {"none": verify()}
        for name, fault in _FAULTS.items():
            results: dict[str, Any] = {}
            with fault(operator, results):
                broken = verify("--json")
                drills = json.loads(broken.pop("text"))["results"]
                results.update((each["standby"], each) for each in drills if each["owner"] == OWNER)
            found[name] = {"broken": broken, "results": results, "repaired": verify("--owner", OWNER)}
        # The standby comes last until the third gateway has repeated its drill too, and has reported that.
        verify()
        time.sleep(_REPORTED_S)
        return found


@contextmanager
def _forward_rule(operator: Operator, results: Mapping[str, Any]) -> Iterator[None]:
    def allow(network: str) -> None:
        for side in "sd":
            shell(f"iptables-legacy -A FORWARD -{side} {network} -j ACCEPT", namespace=STANDBY)

    allow(_OWN_POOL)
    allow("172.20.1.0/24")
    shell("iptables-legacy -P FORWARD DROP", namespace=STANDBY)
    yield
    allow(_ALL_POOLS)


@contextmanager
def _masquerade(operator: Operator, results: Mapping[str, Any]) -> Iterator[None]:
    shell(f"{_MASQUERADE.format('A', _OWN_POOL)}; {_MASQUERADE.format('D', _ALL_POOLS)}", namespace=STANDBY)
    yield
    shell(_MASQUERADE.format("A", _ALL_POOLS), namespace=STANDBY)


def _in_bird(right: str, wrong: str) -> Callable[..., Any]:
    @contextmanager
    def fault(operator: Operator, results: Mapping[str, Any]) -> Iterator[None]:
        configure = Command(STANDBY, "birdc configure && sleep 4")
        operator.follow([Edit(STANDBY, "/etc/bird/bird.conf", ((right, wrong),)), configure])
        yield
        operator.follow([Edit(STANDBY, "/etc/bird/bird.conf", ((wrong, right),)), configure])

    return fault


@contextmanager
def _reverse_path(operator: Operator, results: Mapping[str, Any]) -> Iterator[None]:
    """The standby sends to the server over a second inner link, and the replies return over the first."""
    ip("core", f"link add second type veth peer name eth2 netns {STANDBY}", "link set second up")
    ip("core", "address add 10.0.12.1/24 dev second")
    ip(STANDBY, "address add 10.0.12.10/24 dev eth2", "link set eth2 up", "route add 10.0.8.80 via 10.0.12.1")
    shell("sysctl -w net.ipv4.conf.all.rp_filter=1 net.ipv4.conf.eth1.rp_filter=1", namespace=STANDBY)
    yield
    (command,) = re.findall(r"`(sysctl .*?)`", results[STANDBY]["remedy"])
    shell(command, namespace=STANDBY)


@contextmanager
def _mtu(operator: Operator, results: Mapping[str, Any]) -> Iterator[None]:
    """The router's end of the inner link discards larger frames, without an ICMP error."""
    ip("core", f"link set {STANDBY} mtu 1300")
    yield
    ip("core", f"link set {STANDBY} mtu 1500")


_FAULTS = {
    "forward rule": _forward_rule,
    "masquerade": _masquerade,
    "next hop": _in_bird("next hop self;", "next hop address 10.0.2.99;"),
    "route filter": _in_bird("source = RTS_INHERIT then", "source = RTS_INHERIT && net.len <= 24 then"),
    "mtu": _mtu,
    "reverse path": _reverse_path,
}
