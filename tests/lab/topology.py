"""The lab's network: a router, three gateways at three sites, clients, and one server behind all gateways.

::

    client 10.0.1.2 ---------- router ==20 ms== a  10.0.2.2 -- 192.168.7.1 --- server 192.168.7.10
    bystander 10.0.5.2 -------        ==20 ms== b  10.0.3.2 -- 192.168.7.2 ---
                                      ==20 ms== c  10.0.4.2 -- 192.168.7.3 ---

Each box is a network namespace. The double lines are the site links: netem delays them by 20 ms in
each direction, so a client is 40 ms of round trip from a gateway and two gateways are 80 ms apart.
The server has a point-to-point leg to each gateway, so the gateways cannot reach one another over
the inner network.

With IPv6, which a scenario asks for, every 10.0.N.x of these has 2001:db8:N::x beside it, and every
192.168.7.x has fd07::x.

`join_lan` puts the gateways' site links on one bridge of the router: one LAN with all their networks, and
with 10.0.9.0/24 (2001:db8:9::/64), where their service addresses are.
"""

import contextlib
import dataclasses
import fcntl
import os
import socket
import struct
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from tests.backends.guards.kernel_state import REMOVE_GUARDS
from tests.lab.namespaces import socket_in

# netdevice(7): an interface's name and its flags. Python has no name for the request that sets them.
_IFREQ = struct.Struct("=16sH22x")
_SIOCSIFFLAGS = 0x8914

SITE_LINK_DELAY_MS = 20
GATEWAYS_VARIABLE = "GOSSIPSA_LAB_GATEWAYS"
SERVER = "server"
SERVER_ADDRESS = "192.168.7.10"
SERVER_ADDRESS_6 = "fd07::10"
INNER_NETWORK = "192.168.7.0/24"
INNER_NETWORK_6 = "fd07::/64"
POOLS = "10.99.0.0/16"
POOLS_6 = "fd99::/16"
"""All virtual addresses."""
ROUTER = "router"
ROUTE_PROTOCOL = 118
"""Of the routes that gossipsa makes."""
SERVICE_NETWORKS = {4: "10.0.9.0/24", 6: "2001:db8:9::/64"}
_LAN = "lan"
SECOND_ADDRESS = "10.0.1.3"
"""Of the clients' host, for those that are behind a NAT while the others are not."""
_NAT_PORTS = "20000-40000"


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Gateway:
    """One gateway.

    Attributes:
        name: its namespace, and its name in the mesh.
        address: its address towards clients and mesh.
        router_address: the router's end of its site link.
        inner_address: its address on the leg to the server.
        pool: the network from which its charon leases virtual addresses.
        address_6, router_address_6, inner_address_6, pool_6: the same of IPv6, for scenarios that have it.
        wan, lan: names of its two interfaces.
    """

    name: str
    address: str
    router_address: str
    inner_address: str
    pool: str
    address_6: str
    router_address_6: str
    inner_address_6: str
    pool_6: str
    wan: str = "wan"
    lan: str = "lan"

    def service(self, version: int) -> str:
        """Its service address, which moves to another gateway when it dies."""
        number = self.pool.split(".")[2]
        return f"10.0.9.10{number}" if version == 4 else f"2001:db8:9::10{number}"

    @property
    def large_pool(self) -> str:
        """In place of `pool`, for up to 4,000 clients."""
        return f"10.99.{16 * int(self.pool.split('.')[2])}.0/20"

    def outside(self, version: int) -> str:
        """Its address towards clients, of IP version 4 or 6."""
        return self.address if version == 4 else self.address_6

    def inside(self, version: int) -> str:
        """Its address on the leg to the server, of IP version 4 or 6."""
        return self.inner_address if version == 4 else self.inner_address_6


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class ClientHost:
    """One host from which clients connect; all its clients share its address and its charon."""

    name: str
    address: str
    router_address: str
    address_6: str
    router_address_6: str
    wan: str = "wan"


GATEWAYS = tuple(
    Gateway(
        name=name,
        address=f"10.0.{number + 1}.2",
        router_address=f"10.0.{number + 1}.1",
        inner_address=f"192.168.7.{number}",
        pool=f"10.99.{number}.0/24",
        address_6=f"2001:db8:{number + 1}::2",
        router_address_6=f"2001:db8:{number + 1}::1",
        inner_address_6=f"fd07::{number}",
        pool_6=f"fd99::{number}:0/112",
    )
    # The bystander has the network of number 4.
    for number, name in zip((1, 2, 3, 5), os.environ.get(GATEWAYS_VARIABLE, "abc"), strict=False)
)
GATEWAY = {gateway.name: gateway for gateway in GATEWAYS}
GATEWAY_AT = {gateway.outside(version): gateway for gateway in GATEWAYS for version in (4, 6)}
"""By the address that clients see."""
CLIENT, BYSTANDER = (
    ClientHost(
        name=name,
        address=f"10.0.{number}.2",
        router_address=f"10.0.{number}.1",
        address_6=f"2001:db8:{number}::2",
        router_address_6=f"2001:db8:{number}::1",
    )
    for name, number in (("client", 1), ("bystander", 5))
)
CLIENT_HOSTS = (CLIENT, BYSTANDER)


def server_address(version: int) -> str:
    """Return the server's address of IP version 4 or 6."""
    return SERVER_ADDRESS if version == 4 else SERVER_ADDRESS_6


def build(*, has_ipv6: bool = False) -> None:
    """Make every namespace, link, address, route and delay. The namespaces must not exist yet."""
    names = [ROUTER, SERVER, *(host.name for host in CLIENT_HOSTS), *(gateway.name for gateway in GATEWAYS)]
    _ip("", [f"netns add {name}" for name in names])
    with _at_once():
        for name in names:
            _prepare_namespace(name)
        _ip(SERVER, [f"address add {SERVER_ADDRESS}/32 dev lo"])
        for host in CLIENT_HOSTS:
            _join_router(host.name, host.wan, host.address, host.router_address)
        for gateway in GATEWAYS:
            _join_router(gateway.name, gateway.wan, gateway.address, gateway.router_address)
            _delay(ROUTER, towards(gateway.name))
            _delay(gateway.name, gateway.wan)
            _join_server(gateway)
    # The kernel answers all pings of a namespace from one socket. Replies that queue for the link address of
    # a dead gateway would fill its send buffer and silence the other replies, so the queue is short.
    _set(SERVER, {f"ipv4/neigh/{towards(name)}/unres_qlen_bytes": 2048 for name in GATEWAY})
    if has_ipv6:
        with _at_once():
            _add_ipv6()


def remove_ipv4() -> None:
    """Leave the gateways IPv6 alone outside. Clients may have IPv4 inside: their addresses need a route."""
    for gateway in GATEWAYS:
        wan = f"dev {gateway.wan}"
        _ip(gateway.name, [f"address delete {gateway.address}/24 {wan}", f"route add {POOLS} {wan}"])


def join_lan(*, has_ipv6: bool = False) -> None:
    """Make one LAN of the gateways' site links. Call it after `build`."""
    with _at_once():
        _ip(ROUTER, [f"link add {_LAN} type bridge", f"link set {_LAN} up"])
        for number, gateway in enumerate(GATEWAYS, start=11):
            port = towards(gateway.name)
            _ip(ROUTER, [f"address flush dev {port}", f"link set {port} master {_LAN}"])
            _ip(ROUTER, [f"address add {gateway.router_address}/24 dev {_LAN}"])
            _ip(gateway.name, [f"address add 10.0.9.{number}/24 dev {gateway.wan}"])
            if has_ipv6:
                _ip(ROUTER, [f"address add {gateway.router_address_6}/64 dev {_LAN} nodad"])
                _ip(gateway.name, [f"address add 2001:db8:9::{number}/64 dev {gateway.wan} nodad"])
        _ip(ROUTER, [f"address add 10.0.9.1/24 dev {_LAN}"])
        if has_ipv6:
            _ip(ROUTER, [f"address add 2001:db8:9::1/64 dev {_LAN} nodad"])


def put_gateways_in_one_rack(clients: tuple[ClientHost, ...] = (CLIENT,)) -> None:
    """Move the delay from the site links to the clients' link. Call it after `build`."""
    for gateway in GATEWAYS:
        _run(f"tc -n {ROUTER} qdisc delete dev {towards(gateway.name)} root")
        _run(f"tc -n {gateway.name} qdisc delete dev {gateway.wan} root")
    for host in clients:
        _delay(ROUTER, towards(host.name))
        _delay(host.name, host.wan)


def add_client_host(name: str, number: int) -> ClientHost:
    """Join one more host to the router, at 10.0.NUMBER.2. Call it after `build`."""
    host = ClientHost(
        name=name,
        address=f"10.0.{number}.2",
        router_address=f"10.0.{number}.1",
        address_6=f"2001:db8:{number}::2",
        router_address_6=f"2001:db8:{number}::1",
    )
    _ip("", [f"netns add {name}"])
    with _at_once():
        _prepare_namespace(name)
        _join_router(host.name, host.wan, host.address, host.router_address)
    return host


def masquerade(host: ClientHost, *, has_port_each: bool = False, hides_network: bool = True) -> None:
    """Have the router hide a host's network behind its own address: nothing from a stranger gets in any more.

    Args:
        has_port_each: it takes another port at random whenever a host speaks to somebody new.
        hides_network: False if it hides this address alone.
    """
    hidden = ["-s", f"{host.address}/{24 if hides_network else 32}", "-p", "udp", "-j", "SNAT"]
    public = ["--to", f"{host.router_address}:{_NAT_PORTS}", *(["--random-fully"] if has_port_each else [])]
    # The legacy one: kernels of user-mode Linux have no IPv4 tables of nftables.
    in_namespace(ROUTER, ["iptables-legacy", "-w", "-t", "nat", "-I", "POSTROUTING", "1", *hidden, *public])


def masquerade_some() -> None:
    """Have the router hide clients that speak from an address of their own."""
    _ip(CLIENT.name, [f"address add {SECOND_ADDRESS}/24 dev {CLIENT.wan}"])
    masquerade(dataclasses.replace(CLIENT, address=SECOND_ADDRESS), hides_network=False)


def keep_strangers_out(host: ClientHost) -> None:
    """Have the router let in only what answers a host, over IPv6: as routers at home do, without a NAT."""
    inwards = ["ip6tables-legacy", "-w", "-A", "FORWARD", "-o", towards(host.name)]
    in_namespace(ROUTER, [*inwards, "-m", "conntrack", "--ctstate", "ESTABLISHED,RELATED", "-j", "ACCEPT"])
    in_namespace(ROUTER, [*inwards, "-p", "ipv6-icmp", "-j", "ACCEPT"])
    in_namespace(ROUTER, [*inwards, "-j", "DROP"])


def change_address(host: ClientHost, address: str) -> int:
    """Give a host another address in place of its own; return when, in nanoseconds of the wall clock."""
    changed_ns = time.time_ns()
    commands = (
        f"ip address delete {host.address}/24 dev {host.wan}",
        f"ip address add {address}/24 dev {host.wan}",
        f"ip route replace default via {host.router_address}",
    )
    in_namespace(host.name, ["sh", "-ec", "\n".join(commands)])
    return changed_ns


def has_address(gateway: Gateway, address: str) -> bool:
    """Tell whether one of its interfaces has an address, and is up."""
    listed = in_namespace(gateway.name, ["ip", "-o", "address", "show", "up"])
    return f" {address}/" in listed


def cut(gateway: Gateway) -> None:
    """Take all links of a gateway down, as a power cut does: at once, and not when a program has started."""
    with socket_in(gateway.name, lambda: socket.socket(socket.AF_INET, socket.SOCK_DGRAM)) as any_socket:
        for link in (gateway.wan, gateway.lan):
            fcntl.ioctl(any_socket, _SIOCSIFFLAGS, _IFREQ.pack(link.encode(), 0))


def mend(gateway: Gateway) -> None:
    """Undo a cut. The routes that went with the link are added again."""
    _ip(
        gateway.name,
        [
            f"link set {gateway.wan} up",
            f"link set {gateway.lan} up",
            f"route replace default via {gateway.router_address}",
        ],
    )
    if gateway.address_6 in in_namespace(gateway.name, ["ip", "-6", "address", "show", "dev", gateway.wan]):
        _ip(gateway.name, [f"route replace ::/0 via {gateway.router_address_6}"])


def part(gateway: Gateway) -> None:
    """Have a gateway of the LAN and the others not hear each other, while clients reach them all."""
    _others(gateway, "-A")


def join(gateway: Gateway) -> None:
    """Undo `part`."""
    _others(gateway, "-D")


def _others(gateway: Gateway, action: str) -> None:
    addresses = ",".join(
        address
        for number, other in enumerate(GATEWAYS, start=11)
        if other is not gateway
        for address in (other.address, f"10.0.9.{number}", other.service(4))
    )
    iptables = f"ip netns exec {gateway.name} iptables-legacy -w {action}"
    _run(f"{iptables} INPUT -s {addresses} -j DROP; {iptables} OUTPUT -d {addresses} -j DROP")


def keep_neighbour(address: str, gateway: Gateway) -> None:
    """Have the router believe for good that a gateway of the LAN has an address."""
    hardware = in_namespace(gateway.name, ["cat", f"/sys/class/net/{gateway.wan}/address"]).strip()
    _ip(ROUTER, [f"neighbour replace {address} lladdr {hardware} dev {_LAN} nud permanent"])


def follow_neighbours(address: str) -> None:
    """Undo `keep_neighbour`: the router believes who spoke last."""
    _ip(ROUTER, [f"neighbour change {address} dev {_LAN} nud reachable"])


def lead_to(address: str, gateway: Gateway) -> None:
    """Have the router send what is for an address to a gateway, whoever has it."""
    _ip(ROUTER, [f"route replace {address} via {gateway.address}"])


def remove_address(gateway: Gateway, address: str) -> None:
    """Take a service address off whatever interface of a gateway has it: it does not outlast a power cut."""
    _ip(gateway.name, [f"address flush to {address}"])


class Silence:
    """Has nothing pass a gateway's outside link from `begin` on. The link stays up: nobody is told.

    What does it is started before, and waits for its input.
    """

    def __init__(self, gateway: Gateway) -> None:
        program = ["ip", "netns", "exec", gateway.name, "iptables-legacy-restore", "--noflush"]
        self._process = subprocess.Popen(program, stdin=subprocess.PIPE, text=True)

    def begin(self) -> None:
        rules = [f"-I {chain} -j DROP" for chain in ("OUTPUT", "FORWARD", "INPUT")]
        self._process.communicate("\n".join(["*filter", *rules, "COMMIT", ""]))
        if self._process.returncode != 0:
            raise RuntimeError(f"iptables-legacy-restore ended with status {self._process.returncode}")

    def close(self) -> None:
        if self._process.poll() is None:
            self._process.kill()
            self._process.communicate()


def empty_kernel(gateway: Gateway) -> None:
    """Forget all SAs, policies and routes to clients, as a kernel does that boots."""
    _ip(gateway.name, ["xfrm state flush", "xfrm policy flush", f"route flush proto {ROUTE_PROTOCOL}"])
    in_namespace(gateway.name, ["sh", "-c", REMOVE_GUARDS])


def drop_unsealed(gateway: Gateway) -> None:
    """Let nothing out to virtual addresses that no policy of the IKE daemon covers, as a firewall does."""
    ends = ["src", INNER_NETWORK, "dst", POOLS, "dir", "out"]
    policy = ["ip", "xfrm", "policy", "add", *ends, "priority", "4294967294", "action", "block"]
    in_namespace(gateway.name, policy)


def towards(name: str) -> str:
    """Name the interface of the router or the server that leads to a box.

    Not the bare name: `ip` takes a one-letter interface for an abbreviated keyword.
    """
    return f"to-{name}"


def _forwards(name: str) -> int:
    """Clients are no routers. One that were would pass on, decrypted, what comes for its virtual address
    while charon puts that back after a move."""
    return int(name in (ROUTER, SERVER, *GATEWAY))


def _prepare_namespace(name: str) -> None:
    settings = {
        "ipv4/ip_forward": _forwards(name),
        "ipv4/conf/all/rp_filter": 0,
        "ipv4/conf/default/rp_filter": 0,
        "ipv4/conf/all/send_redirects": 0,
        "ipv4/conf/all/accept_redirects": 0,
    }
    _set(name, settings)
    _ip(name, ["link set lo up"])


def _join_router(name: str, interface: str, address: str, router_address: str) -> None:
    _ip("", [f"link add {interface} netns {name} type veth peer name {towards(name)} netns {ROUTER}"])
    _ip(ROUTER, [f"address add {router_address}/24 dev {towards(name)}", f"link set {towards(name)} up"])
    _ip(
        name,
        [
            f"address add {address}/24 dev {interface}",
            f"link set {interface} up",
            f"route add default via {router_address}",
        ],
    )


def _server_routes(gateway: Gateway) -> list[str]:
    """The `ip` commands that add the server's routes to a gateway and its pools."""
    leg = towards(gateway.name)
    return [
        f"route add {gateway.inner_address}/32 dev {leg} src {SERVER_ADDRESS}",
        *(
            f"route add {pool} via {gateway.inner_address} dev {leg} src {SERVER_ADDRESS}"
            for pool in (gateway.pool, gateway.large_pool)
        ),
    ]


def change_server(commands: list[str]) -> None:
    """Run `ip` commands on the server, in one process."""
    _ip(SERVER, commands)


def _join_server(gateway: Gateway) -> None:
    """Give the server a leg to a gateway."""
    leg = towards(gateway.name)
    _ip("", [f"link add {gateway.lan} netns {gateway.name} type veth peer name {leg} netns {SERVER}"])
    _ip(
        gateway.name,
        [f"address add {gateway.inner_address}/24 dev {gateway.lan}", f"link set {gateway.lan} up"],
    )
    _ip(SERVER, [f"link set {leg} up", *_server_routes(gateway)])


def _add_ipv6() -> None:
    for box in (*CLIENT_HOSTS, *GATEWAYS):
        _prepare_ipv6(box.name)
    _prepare_ipv6(ROUTER)
    _prepare_ipv6(SERVER)
    for box in (*CLIENT_HOSTS, *GATEWAYS):
        _ip(ROUTER, [f"address add {box.router_address_6}/64 dev {towards(box.name)} nodad"])
        _ip(
            box.name,
            [
                f"address add {box.address_6}/64 dev {box.wan} nodad",
                f"route add ::/0 via {box.router_address_6}",
            ],
        )
    for gateway in GATEWAYS:
        leg = towards(gateway.name)
        _ip(gateway.name, [f"address add {gateway.inner_address_6}/64 dev {gateway.lan} nodad"])
        _ip(
            SERVER,
            [
                # Neighbours ask for an address of the link itself, not for any that the box has.
                f"address add {SERVER_ADDRESS_6}/128 dev {leg} nodad",
                f"route add {gateway.inner_address_6}/128 dev {leg} src {SERVER_ADDRESS_6}",
                f"route add {gateway.pool_6} via {gateway.inner_address_6} dev {leg} src {SERVER_ADDRESS_6}",
            ],
        )


def _prepare_ipv6(name: str) -> None:
    settings = {
        "ipv6/conf/all/forwarding": _forwards(name),
        # Addresses outlive a cut.
        "ipv6/conf/all/keep_addr_on_down": 1,
    }
    _set(name, settings)


def _delay(namespace: str, interface: str) -> None:
    netem = f"netem delay {SITE_LINK_DELAY_MS}ms limit 100000"
    _batch(f"tc -n {namespace}", [f"qdisc add dev {interface} root {netem}"])


def _set(namespace: str, settings: dict[str, int]) -> None:
    """Write settings of /proc/sys/net, without waiting for the end of `_at_once`."""
    net = Path("/proc/sys/net")
    socket_in(namespace, lambda: [(net / key).write_text(str(value)) for key, value in settings.items()])


def _ip(namespace: str, commands: list[str]) -> None:
    _batch(f"ip -n {namespace}" if namespace else "ip", commands)


_gathering: list[dict[str, list[str]]] = []
"""Within `_at_once`, the commands for each program."""


@contextlib.contextmanager
def _at_once() -> Iterator[None]:
    """Run `ip` and `tc` once per namespace: under user-mode Linux, each process takes 50 ms to start."""
    batches: dict[str, list[str]] = {}
    _gathering.append(batches)
    try:
        yield
    finally:
        _gathering.pop()
    # Plain `ip`, which creates the links, sorts first.
    _run("\n".join(_script(program, commands) for program, commands in sorted(batches.items())))


def _batch(program: str, commands: list[str]) -> None:
    if _gathering:
        _gathering[-1].setdefault(program, []).extend(commands)
    else:
        _run(_script(program, commands))


def _script(program: str, commands: list[str]) -> str:
    return "\n".join([f"{program} -batch - <<'END'", *commands, "END"])


def _run(script: str) -> None:
    subprocess.run(["sh", "-e", "-c", script], stdin=subprocess.DEVNULL, check=True)


def in_namespace(name: str, argv: list[str]) -> str:
    """Run a command in a namespace, return what it printed.

    Raises:
        subprocess.CalledProcessError: it failed.
    """
    done = subprocess.run(["ip", "netns", "exec", name, *argv], text=True, capture_output=True, check=False)
    if done.returncode != 0:
        raise subprocess.CalledProcessError(done.returncode, argv, done.stdout, done.stderr)
    return done.stdout
