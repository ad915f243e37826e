"""Operators' mistakes. They may cost traffic, so only the gateways' answers are judged."""

import dataclasses
from collections.abc import Iterator, Sequence

from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.matrix.damage import no_clear_text
from tests.lab.acceptance.matrix.faults import OWNER, STANDBY
from tests.lab.acceptance.matrix.injections import INNER, Injection, typed
from tests.lab.acceptance.matrix.mesh import Mesh
from tests.lab.acceptance.network import ip, shell

ON_A_LAN = ("pair", "active")
VRRP = 112
_FORWARDING = "sysctl -qw net.ipv4.ip_forward={0} net.ipv6.conf.all.forwarding={0}"
_INNER_ROUTES = {"10.0.0.0/16": ("10.0.0.1", "10.0.0.99"), "fd00:8::/64": ("fd00::1", "fd00::99")}
_NO_CLEAR_ERRORS = (
    "ip6tables-legacy {} OUTPUT ! -d fd00:99:: -p icmpv6 --icmpv6-type 1 "
    "-m policy --dir out --pol none -j DROP"
)
_KEEPALIVED = """vrrp_instance vpn {
    interface eth0
    virtual_router_id 51
    virtual_ipaddress {
        192.0.2.100/32 dev eth0
        10.0.0.100/32 dev eth1
    }
}
"""


@dataclasses.dataclass(frozen=True)
class Mistake:
    """
    Attributes:
        cuts_traffic: the clients of the gateway on which it is made lose their traffic.
        cuts_all: so do those of other gateways.
        can_be_forced: the operator may stop the owner in spite of the answer, with no harm to sessions.
        returns_s: how long traffic may take to return once it is undone.
    """

    injection: Injection
    roles: Sequence[str] = (OWNER, STANDBY)
    layouts: Sequence[str] = ON_A_LAN
    cuts_traffic: bool = True
    cuts_all: bool = False
    can_be_forced: bool = True
    returns_s: float = 3.0


def _firewall(rule: str, programs: str = "iptables ip6tables") -> Injection:
    def inject(mesh: Mesh, victim: Gateway) -> Iterator[None]:
        shell(f"for each in {programs}; do $each-legacy -I {rule}; done", namespace=victim.name)
        yield
        shell(f"for each in {programs}; do $each-legacy -D {rule}; done", namespace=victim.name)

    return inject


def _restore_routes(victim: Gateway) -> None:
    ip(victim.name, *(f"route replace {network} via {hops[0]}" for network, hops in _INNER_ROUTES.items()))


def _wrong_route(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    ip(victim.name, *(f"route replace {network} via {hops[1]}" for network, hops in _INNER_ROUTES.items()))
    yield
    _restore_routes(victim)


def _behind_firewall(injection: Injection) -> Injection:
    """A plain gateway would leak too: by the default route, and in ICMPv6 errors from its outer address.

    The second rule leaves out the synthetic client's address, whose packets gossipsa must block itself.
    """

    def inject(mesh: Mesh, victim: Gateway) -> Iterator[None]:
        shell(f"{no_clear_text('-A')}; {_NO_CLEAR_ERRORS.format('-A')}", namespace=victim.name)
        yield from injection(mesh, victim)
        shell(f"{no_clear_text('-D')}; {_NO_CLEAR_ERRORS.format('-D')}", namespace=victim.name)

    return inject


def _lost_route(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    ip(victim.name, "route del 10.0.0.0/16")
    yield
    _restore_routes(victim)


def _stale_route(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    """The inner router sends the pool to the owner's own address, as it did before there was a pair."""
    entrance, own = mesh.layout.entrances[0], victim.node.ports[INNER].address.partition("/")[0]
    ip("core", f"route replace {entrance.pool} via {own}")
    yield
    ip("core", f"route replace {entrance.pool} via {entrance.next_hop}")


def _missing_key(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    keys = list(victim.path("/etc/swanctl/private").glob("*"))
    saved = {file: file.read_bytes() for file in keys}
    for file in keys:
        file.unlink()
    mesh.type(victim, "swanctl --load-creds --clear --noprompt >/dev/null 2>&1")
    yield
    for file, key in saved.items():
        file.write_bytes(key)
    mesh.type(victim, "swanctl --load-creds --noprompt >/dev/null 2>&1")


def _missing_interface(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    ip(victim.name, "link set eth1 down", "link set eth1 name lan0")
    yield
    ip(victim.name, "link set lan0 name eth1", "link set eth1 up")
    _restore_routes(victim)


def _keepalived(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    victim.write("/etc/keepalived/keepalived.conf", _KEEPALIVED)
    yield from typed("systemctl start keepalived && sleep 5", "systemctl stop keepalived")(mesh, victim)


def _keeps_clients_out(injection: Injection) -> Mistake:
    """On a gateway with clients, their IKE requests would time out."""
    return Mistake(injection, roles=[STANDBY], layouts=["pair"], can_be_forced=False)


_EVERYWHERE = (*ON_A_LAN, "sites", "routed")
MISTAKES = {
    "forwarding-off": Mistake(typed(_FORWARDING.format(0), _FORWARDING.format(1)), layouts=_EVERYWHERE),
    "firewall-drop": Mistake(_firewall("FORWARD -j DROP"), layouts=_EVERYWHERE),
    "firewall-reject": Mistake(_behind_firewall(_firewall("FORWARD -j REJECT"))),
    "pings-only": _keeps_clients_out(_firewall("FORWARD ! -p icmp -j DROP", "iptables")),
    "ike-port-closed": Mistake(_firewall("INPUT -p udp --dport 500 -j DROP"), cuts_traffic=False),
    "replies-dropped": Mistake(_firewall("OUTPUT -p udp --sport 4500 -j DROP"), can_be_forced=False),
    "lan-only": _keeps_clients_out(_firewall("INPUT -i eth0 ! -s 192.0.2.0/24 -j DROP", "iptables")),
    "lost-default": Mistake(
        typed("ip route del default", "ip route add default via 192.0.2.1"),
        layouts=["pair"],
        can_be_forced=False,
    ),
    "wrong-route": Mistake(_behind_firewall(_wrong_route)),
    "lost-route": Mistake(_behind_firewall(_lost_route)),
    "stale-route": Mistake(_stale_route, roles=[OWNER], cuts_traffic=False),
    "missing-key": Mistake(_missing_key, cuts_traffic=False),
    "missing-interface": Mistake(_behind_firewall(_missing_interface), can_be_forced=False),
    "keepalived": Mistake(_behind_firewall(_keepalived), cuts_all=True, can_be_forced=False, returns_s=30.0),
}


def playable_mistakes(layout: str) -> list[str]:
    return [f"{name}.{role}" for name, it in MISTAKES.items() if layout in it.layouts for role in it.roles]


def mistake_of(name: str) -> Mistake:
    return MISTAKES[name.partition(".")[0]]
