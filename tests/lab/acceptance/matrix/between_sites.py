"""Faults of a whole data centre, of the WAN, and of the provider's routing."""

import json
import signal
import time
from collections.abc import Iterator

from tests.lab.acceptance.deployment import INTERNET
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.matrix.injections import Injection, power_cut, typed
from tests.lab.acceptance.matrix.mesh import Mesh, ask_status
from tests.lab.acceptance.network import ip, shell
from tests.lab.acceptance.two_data_centres import SERVICE_PREFIX, SITE_TABLES, set_wan, site_of

LATE_S, BUSY_S = 5.0, 3.0
_OTHER_CLIENTS = 1_000
CUT = "loss 100%"
_SESSIONS_END_S = 38.0
"""The page's hold time, and the time in which a gateway acts on a lost route."""
_SESSIONS_RETURN_S = 12.0


def gateways_beside(mesh: Mesh, victim: Gateway) -> list[Gateway]:
    """Return the gateways of a site, with the victim last."""
    return [*(each for each in mesh.others(victim) if site_of(each.name) == site_of(victim.name)), victim]


def site_cut(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    site = gateways_beside(mesh, victim)
    for each in site:
        each.cut_power()
    yield
    mesh.boot(*site)


def site_offline(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    """The site loses the provider and the WAN. Its router still answers, and the inner network works."""
    site = site_of(victim.name)
    foreign = {prefix for prefix, each in _inner_routes().items() if each != site}
    for _ in _cut_off(f"FORWARD -i {site}", f"FORWARD -o {site}", f"INPUT -i {site} -p tcp"):
        yield
        drawn = sorted(
            prefix for prefix, each in _inner_routes().items() if each == site and prefix in foreign
        )
    if drawn:
        raise RuntimeError(f"{site} was offline, and drew the other site's replies for {', '.join(drawn)}")


def provider_returns_first(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    """A site is offline until its BGP sessions have ended. They are back before the WAN is."""
    until_s = time.monotonic() + _SESSIONS_END_S
    for _ in site_offline(mesh, victim):
        yield
        time.sleep(max(until_s - time.monotonic(), 0))
        shell("iptables-legacy -F", namespace=INTERNET)
        time.sleep(_SESSIONS_RETURN_S)


def far_gossipsa_stop(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    """Stop gossipsa at the home of the second address. Its new clients then depend on the pool's route."""
    yield from typed("systemctl stop gossipsa", "systemctl start gossipsa")(mesh, mesh.gateways[2])


def _inner_routes() -> dict[str, str]:
    """Return the site to which the inner router sends each pool, client and remote network."""
    routes = json.loads(shell("ip -json route show proto bird", namespace="core"))
    return {each["dst"]: each["dev"] for each in routes if each.get("dev") in SITE_TABLES}


def site_drain(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    site = gateways_beside(mesh, victim)
    try:
        for each in site:
            mesh.type(each, "gossipsa drain --wait")
        yield
    finally:
        for each in site:
            mesh.type(each, "gossipsa undrain")


def sites_split(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    """No packet passes between the sites. Each client prefers one site's routes, as with anycast."""
    tables = list(SITE_TABLES.values())
    rules = [
        f"from {address} to {SERVICE_PREFIX} table {tables[number % len(tables)]}"
        for number, client in enumerate(mesh.clients)
        for address in client.public_addresses()
    ]
    ip(INTERNET, *(f"rule add {each}" for each in rules))
    one, other = SITE_TABLES
    yield from _cut_off(f"FORWARD -i {one} -o {other}", f"FORWARD -i {other} -o {one}")
    ip(INTERNET, *(f"rule delete {each}" for each in rules))


def wan(netem: str, *, for_s: float = 0.0) -> Injection:
    def inject(mesh: Mesh, victim: Gateway) -> Iterator[None]:
        set_wan(netem)
        if for_s:
            time.sleep(for_s)
            set_wan()
        yield
        set_wan()

    return inject


def power_cut_with_late_routes(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    mesh.layout.provider.send_signal(signal.SIGSTOP)
    for _ in power_cut(mesh, victim):
        time.sleep(LATE_S)
        mesh.layout.provider.send_signal(signal.SIGCONT)
        yield


def power_cut_with_busy_bird(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    """The standbys' BIRDs get no processor time. Routes in an unused table stand in for a large failover."""
    standbys = mesh.others(victim)
    routes = [f"route add blackhole 10.200.{n // 256}.{n % 256} table 200" for n in range(_OTHER_CLIENTS)]
    for each in standbys:
        each.signal("bird", signal.SIGSTOP)
        ip(each.name, *routes, "route flush table 200")
    for _ in power_cut(mesh, victim):
        time.sleep(BUSY_S)
        for each in standbys:
            each.signal("bird", signal.SIGCONT)
        yield


def drain_to_filtered(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    """The provider's prefix list is wrong for the address's first standby."""
    addresses = ask_status(victim).addresses
    standby = next(each.takers[0] for each in addresses if each.holder == victim.name)
    mesh.layout.filter_out([standby])
    said = victim.run("gossipsa drain --wait 2>&1 || true").stdout
    mesh.layout.filter_out([])
    if "The move was undone" not in said and any(
        each.holder == standby for each in ask_status(victim).addresses
    ):
        raise RuntimeError(f"the drain has left the address at {standby}: {said}")
    yield
    mesh.type(victim, "gossipsa undrain")


def session_reset(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    """The provider, which offers graceful restart, drops the session without a NOTIFICATION."""
    address = victim.node.ports[0].address.partition("/")[0]
    shell(
        f"iptables-legacy -A OUTPUT -d {address} -p tcp ! --tcp-flags RST RST -j DROP;"
        f"iptables-legacy -A INPUT -s {address} -p tcp -j REJECT --reject-with tcp-reset",
        namespace=INTERNET,
    )
    mesh.layout.provider_command(f"disable {victim.name}")
    yield
    shell("iptables-legacy -F", namespace=INTERNET)
    mesh.layout.provider_command(f"enable {victim.name}")


def blocked_probes(mesh: Mesh, victim: Gateway) -> Iterator[None]:
    for site in SITE_TABLES:
        shell(f"iptables-legacy -A FORWARD -i {site} -d {SERVICE_PREFIX} -j DROP", namespace=INTERNET)
    yield
    shell("iptables-legacy -F", namespace=INTERNET)


def _cut_off(*matches: str) -> Iterator[None]:
    shell("; ".join(f"iptables-legacy -A {each} -j DROP" for each in matches), namespace=INTERNET)
    set_wan(CUT)
    yield
    set_wan()
    shell("iptables-legacy -F", namespace=INTERNET)
