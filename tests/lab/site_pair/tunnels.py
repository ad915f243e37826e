"""Tunnels as operators configure them. Semicolons separate settings, and commands."""

from dataclasses import dataclass

SERVICE, NEXT_HOP, SERVER = "192.0.2.100", "10.0.0.100", "10.0.1.1"
OFFICE, OFFICE_V6, ANY = "10.0.0.0/16", "fd00::/48", "0.0.0.0/0"
GATEWAYS = {"a": 10, "b": 20}
"""The last byte of each gateway's addresses."""
STANDBY = "192.0.2.20"


@dataclass
class Tunnel:
    """One connection, at the gateways and at the peer 100.64.`n`.2."""

    name: str
    n: int
    children: list | None = None
    """The gateway's local_ts and remote_ts of each child."""
    to: str = SERVICE
    ike: str = ""
    child: str = ""
    child_on_a: str = ""
    extra: str = ""
    """Further sections of swanctl.conf."""
    setup: str = ""
    """Commands at a gateway's boot."""
    updown: str = ""
    """The text of a script."""
    bird: str = ""
    peer: str = ""
    """The peer's namespace, if several tunnels share one."""
    peer_ike: str = ""
    peer_child: str = "start_action = start"
    peer_extra: str = ""
    peer_setup: str = ""
    peer_bird: str = ""
    flows: list | None = None
    """The server's and the peer's address of each series of echoes."""
    forbidden: tuple = ()
    """Flows that must never work."""

    def __post_init__(self):
        self.address, self.peer = f"100.64.{self.n}.2", self.peer or f"p{self.n}"
        self.children = [(OFFICE, f"172.20.{self.n}.0/24")] if self.children is None else self.children
        self.flows = [(SERVER, f"172.20.{self.n}.1")] if self.flows is None else self.flows

    def at_gateway(self, gateway, script):
        child = f"{self.child}; {self.child_on_a if gateway == 'a' else ''}"
        if self.updown:
            child += f"; updown = sh {script}"
        return self._connection(self.ike, child, order=1) + f"{self.extra};"

    def at_peer(self):
        return self._connection(self.peer_ike, self.peer_child, order=-1) + f"{self.peer_extra};"

    def _connection(self, ike, child, *, order):
        ends, ids = (self.to, self.address)[::order], ("vpn.example.net", self.name)[::order]
        children = "".join(
            f"{self.name}-{number} {{; local_ts = {local}; remote_ts = {remote};"
            f"esp_proposals = aes128gcm16; {child}; }};"
            for number, (local, remote) in enumerate(pair[::order] for pair in self.children)
        )
        return (
            f"connections {{; {self.name} {{; version = 2; mobike = no; proposals = aes128-sha256-x25519;"
            f"local_addrs = {ends[0]}; remote_addrs = {ends[1]}; {ike};"
            f"local {{; auth = psk; id = {ids[0]}; }}; remote {{; auth = psk; id = {ids[1]}; }};"
            f"children {{; {children} }}; }}; }};"
        )


def road_warrior(name, n, **more):
    return Tunnel(
        name,
        n,
        [(OFFICE, "dynamic")],
        ike=f"pools = {name}",
        peer_ike="vips = 0.0.0.0",
        extra=f"pools {{; {name} {{; addrs = 10.99.{n}.0/24; }}; }}",
        flows=[(SERVER, f"10.99.{n}.1")],
        **more,
    )


def routed(name, n, kind, *, remote=ANY, site=None, script="", key=None, key_on="child", static=True, **more):
    """Return a tunnel over an interface of the kind "vti" or "xfrm". The peer has a VTI.

    Args:
        site: the peer's network is 172.20.`site`.0/24.
        script: "creates" or "raises", if an updown script does that to the interface.
        key: the mark or if_id, which is set on the "child" or on the connection ("ike").
        static: False leaves the gateways' routes to the caller.
    """
    more.setdefault("flows", [(SERVER, f"172.20.{site or n}.1")])
    tunnel = Tunnel(name, n, [(ANY, remote)], **more)
    link, network = f"{kind}{n}", f"172.20.{site or n}.0/24"
    setting, variable = ("mark", "${PLUTO_MARK_OUT%/*}") if kind == "vti" else ("if_id", "$PLUTO_IF_ID_OUT")
    keys = f"{setting}_in = {key or n}; {setting}_out = {key or n};"
    setattr(tunnel, key_on, keys + getattr(tunnel, key_on))
    options = f"local {tunnel.to} remote {tunnel.address} key" if kind == "vti" else "dev wan if_id"
    create = f"ip link add {link} type {kind} {options} {variable if script == 'creates' else key or n};"
    up = f"ip link set {link} up;" + (f"ip route replace {network} dev {link} metric {n};" if static else "")
    at_boot, at_up, at_down = {
        "": (create + up, "", ""),
        "raises": (create, up, f"ip link set {link} down"),
        "creates": ("", create + up, f"ip link delete {link}"),
    }[script]
    if script:
        tunnel.updown = f"case $PLUTO_VERB in up-client) {at_up} ;; down-client) {at_down} ;; esac"
    if remote == ANY:
        # Only the operator knows which networks such a tunnel has.
        at_boot += f"ip route replace blackhole {network} metric 4000;"
    tunnel.setup = at_boot + tunnel.setup
    tunnel.peer_child += f"; mark_in = {n}; mark_out = {n}"
    tunnel.peer_setup = (
        f"ip link add vti{n} up type vti local {tunnel.address} remote {tunnel.to} key {n};"
        f"ip rule add from {network} lookup {1000 + n} priority {1000 + n};"
        + ("" if tunnel.peer_bird else f"ip route add {OFFICE} dev vti{n} table {1000 + n};")
        + tunnel.peer_setup
    )
    return tunnel


def backup(name, n, kind, *, site, **more):
    """Return a second tunnel to a site. One host is routed through it."""
    host = f"172.20.{site}.2"
    return routed(
        name, n, kind, site=site, flows=[(SERVER, host)], setup=f"ip route add {host} dev {kind}{n}", **more
    )


def dual_stack(name, n, kind, **more):
    tunnel = routed(
        name,
        n,
        kind,
        setup=f"ip route add fd20:{n}::/64 dev {kind}{n}",
        peer_setup=f"ip route add {OFFICE_V6} dev vti{n}",
        **more,
    )
    tunnel.children = [(f"{ANY},::/0", f"{ANY},::/0")]
    tunnel.flows.append(("fd00:0:0:1::1", f"fd20:{n}::1"))
    return tunnel


def tenant(name, n, *, site):
    """Return a tunnel in a VRF. Only 10.0.`n`.0/24 may reach the site."""
    network, host = f"172.20.{site}.0/24", f"172.20.{site}.1"
    return routed(
        name,
        n,
        "xfrm",
        remote=network,
        site=site,
        static=False,
        setup=f"ip link add vrf{n} up type vrf table {n}; ip link set xfrm{n} master vrf{n};"
        f"ip route add {network} dev xfrm{n} table {n}; ip route replace blackhole {network} metric 4000;"
        f"ip route add {OFFICE} via 10.0.0.1 dev lan onlink table {n};"
        f"ip rule add from 10.0.{n}.0/24 iif lan lookup {n}",
        flows=[(f"10.0.{n}.1", host)],
        forbidden=[(SERVER, host)],
    )


def with_bgp(name, n, kind, **more):
    """Return a tunnel whose routes come from a BGP session inside it."""

    def bird(own, other, network):
        return (
            f"protocol static {{ ipv4; route {network} blackhole; }}\n"
            f"protocol bgp {{ local 10.255.{n}.{own} as 6500{own}; hold time 30; graceful restart on;"
            f"neighbor 10.255.{n}.{other} as 6500{other}; connect delay time 1; connect retry time 1;"
            "error wait time 1, 2; ipv4 { import all; export where source = RTS_STATIC; }; }\n"
        )

    return routed(
        name,
        n,
        kind,
        static=False,
        setup=f"ip address add 10.255.{n}.1/30 dev {kind}{n};"
        f"ip route replace blackhole 172.20.{n}.0/24 metric 4000",
        bird=bird(1, 2, OFFICE),
        peer_setup=f"ip address add 10.255.{n}.2/30 dev vti{n}",
        peer_bird=bird(2, 1, f"172.20.{n}.0/24"),
        **more,
    )
