"""A service address and its inner next hop move under dense traffic, on gateways without a firewall."""

import time
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.client_kind import ClientKind
from tests.lab.gateway_kinds import configure, connection, identity, wait_connected
from tests.lab.inner_routes import InnerRoutes
from tests.lab.laboratory import Laboratory
from tests.lab.strongswan import GATEWAY_ID
from tests.lab.traffic.plain_ping import PlainPing
from tests.lab.waiting import wait_until

_SERVICE = topology.GATEWAY["a"].service(4)
_NEXT_HOP = "192.168.7.100"
_BEHIND = {"branch": "10.50.1", "gre": "10.50.2"}
_PING_INTERVAL_MS = 10
_TIMEOUT_S = 40.0


def address_clear_text(results: Path) -> dict[str, Any]:
    """A branch in tunnel mode and GRE in transport mode: a move, a move back and a power cut."""
    with Laboratory(results, clients=0, bystanders=0, kind=ClientKind(service="lan")) as lab:
        _configure(lab)
        # The server has only a static route to the next hop.
        lab.inner_routes.close()
        lab.inner_routes = InnerRoutes(())
        _join_inner_lan()
        _add_peer_networks()
        lab.start_gateways()
        lab.start_gossipsa(more=f'[addresses.linked]\n"{_SERVICE}" = ["{_NEXT_HOP}"]\n')
        lab.client_host.wait_ready()
        wait_connected(lab, dict.fromkeys(_BEHIND, 1))
        pings = [
            PlainPing(
                topology.SERVER, f"{network}.1", output=lab.scratch / name, interval_ms=_PING_INTERVAL_MS
            )
            for name, network in _BEHIND.items()
        ]
        lab.timeline.set_origin("lab", "traffic starts")
        holders = [_settle(lab, pings, copies=2)]
        for old, new in ("ab", "ba"):
            lab.nodes[old].command("addresses", "move", _SERVICE, "--to", new, timeout_s=_TIMEOUT_S)
            holders.append(_settle(lab, pings, copies=2))
        lab.power_cut("a")
        holders.append(_settle(lab, pings, copies=1))
        for ping in pings:
            ping.stop()
        return {"holders": holders}


def _settle(lab: Laboratory, pings: list[PlainPing], *, copies: int) -> str:
    """Wait until both peers have traffic and copies. Returns the holder of the address."""
    since_ns = time.time_ns() + 500_000_000
    wait_until(
        lambda: all(ping.has_replies_after(since_ns) for ping in pings), timeout_s=_TIMEOUT_S, what="replies"
    )
    (holder,) = lab.address_holders("a")
    wait_until(
        lambda: lab.nodes[holder].clients_with_copies(copies) == len(pings),
        timeout_s=_TIMEOUT_S,
        what="copies",
        interval_s=0.5,
    )
    return holder


def _configure(lab: Laboratory) -> None:
    inner, branch = topology.INNER_NETWORK, f"{_BEHIND['branch']}.0/24"
    tunnels = {"branch": ("tunnel", inner, branch), "gre": ("transport", "dynamic[gre]", "dynamic[gre]")}
    accepting, initiating = [], []
    for name, (mode, near, far) in tunnels.items():
        accepting.append(
            connection(
                name,
                f"local_addrs = {_SERVICE}",
                identities=(GATEWAY_ID, identity(name)),
                children={name: f"mode = {mode}\nlocal_ts = {near}\nremote_ts = {far}"},
            )
        )
        initiating.append(
            connection(
                name,
                f"remote_addrs = {_SERVICE}\nmobike = no",
                identities=(identity(name), GATEWAY_ID),
                children={name: f"mode = {mode}\nlocal_ts = {far}\nremote_ts = {near}\nstart_action = start"},
            )
        )
    for charon in lab.gateways.values():
        configure(charon, accepting, clients=list(tunnels))
    configure(lab.client_host, initiating, clients=list(tunnels))


def _join_inner_lan() -> None:
    """Make one LAN of the server's legs."""
    legs = [topology.towards(name) for name in topology.GATEWAY]
    topology.change_server(
        [
            "link add inner up type bridge",
            *(
                command
                for leg in legs
                for command in (f"route flush dev {leg}", f"link set {leg} master inner")
            ),
            f"address add {topology.SERVER_ADDRESS}/24 dev inner",
            f"route add 10.50.0.0/16 via {_NEXT_HOP}",
        ]
    )


def _add_peer_networks() -> None:
    peer, network = topology.CLIENT, f"{_BEHIND['gre']}.0/24"
    for name in topology.GATEWAY:
        _add_gre(name, _SERVICE, peer.address, f"ip route add {network} dev gre-lab")
    _add_gre(
        peer.name,
        peer.address,
        _SERVICE,
        *(f"ip address add {each}.1/32 dev lo" for each in _BEHIND.values()),
        f"ip rule add from {network} lookup 100 priority 100",
        "ip route add default dev gre-lab table 100",
    )


def _add_gre(namespace: str, local: str, remote: str, *commands: str) -> None:
    # The MTU is too small for IPv6, whose solicitations would precede the SAs.
    add = f"ip link add gre-lab up mtu 1200 type gre local {local} remote {remote} ttl 64"
    topology.in_namespace(namespace, ["sh", "-ec", "\n".join([add, *commands])])
