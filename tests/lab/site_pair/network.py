"""The namespaces and their links."""

import fcntl
import socket
import struct
import subprocess
from itertools import groupby
from pathlib import Path

from tests.lab.namespaces import socket_in
from tests.lab.site_pair.tunnels import GATEWAYS, NEXT_HOP, OFFICE, OFFICE_V6

_SIOCSIFFLAGS = 0x8914
_SYSCTLS = {
    "ipv4/ip_forward": "1",
    "ipv4/conf/all/send_redirects": "0",
    "ipv4/conf/default/send_redirects": "0",
    "ipv6/conf/all/forwarding": "1",
    "ipv6/conf/default/accept_dad": "0",
}


def sh(namespace, commands):
    """Run semicolon-separated commands, and return their output. Those of `ip` run in batches."""
    script = "set -e\n"
    lines = filter(None, map(str.strip, commands.split(";")))
    for is_ip, group in groupby(lines, key=lambda line: line.startswith("ip ") and line[3] != "-"):
        text = "".join(f"{line[3:] if is_ip else line}\n" for line in group)
        script += f"ip -batch - <<END\n{text}END\n" if is_ip else text
    done = socket_in(
        namespace, lambda: subprocess.run(["sh", "-c", script], capture_output=True, text=True, check=False)
    )
    assert not done.returncode, f"{namespace}: {done.stderr}{script[:2000]}"
    return done.stdout


def build(tunnels):
    """Create the router, the server and the peers."""
    # The first IPv6 socket loads the kernel module.
    socket.socket(socket.AF_INET6, socket.SOCK_DGRAM).close()
    peers = {each.peer: [t for t in tunnels if t.peer == each.peer] for each in tunnels}
    for name in ("router", "server", *peers):
        _add_namespace(name)
    sh(
        "router",
        "ip link set lo up; ip link add br0 up address 02:00:00:00:00:01 type bridge;"
        "ip address add 192.0.2.1/24 dev br0; ip route add blackhole default;"
        + "".join(f"ip link add name {name} up type veth peer name wan netns {name};" for name in peers)
        + "".join(f"ip address add 100.64.{each.n}.1/24 dev {each.peer};" for each in tunnels),
    )
    sources = {source for each in tunnels for source, _ in (*each.flows, *each.forbidden)}
    sh(
        "server",
        "ip link set lo up; ip link add br0 up address 02:00:00:00:01:01 type bridge;"
        "ip address add 10.0.0.1/24 dev br0; ip address add fd00::1/64 dev br0;"
        f"ip route add default via {NEXT_HOP}; ip route add ::/0 via fd00::100;"
        + "".join(f"ip address add {source} dev lo;" for source in sources),
    )
    for name, own in peers.items():
        targets = {target for each in own for _, target in each.flows if "vips" not in each.peer_ike}
        sh(
            name,
            "ip link set lo up; ip link set wan up;"
            + "".join(f"ip address add {each.address}/24 dev wan;" for each in own)
            + "".join(f"ip address add {target} dev lo;" for target in targets)
            + f"ip route add default via 100.64.{own[0].n}.1; ip route add ::/0 dev wan;"
            + ";".join(each.peer_setup for each in own),
        )


def add_gateway(name, tunnels):
    host = GATEWAYS[name]
    _add_namespace(name)
    for side, (neighbour, link) in enumerate((("router", "wan"), ("server", "lan"))):
        end = f"name {link} address 02:00:00:00:0{side}:{host} netns {name}"
        sh(neighbour, f"ip link add name to-{name} up master br0 type veth peer {end}")
    sh(
        name,
        f"ip link set lo up; ip link set wan up; ip link set lan up; ip address add fd00::{host}/64 dev lan;"
        f"ip address add 192.0.2.{host}/24 dev wan; ip address add 10.0.0.{host}/24 dev lan;"
        f"ip route add default via 192.0.2.1; ip route add {OFFICE} via 10.0.0.1;"
        f"ip route add {OFFICE_V6} via fd00::1;" + ";".join(each.setup for each in tunnels),
    )


def unplug(name):
    """Disconnect a gateway, without the delay of starting a program."""
    for neighbour in ("router", "server"):
        with socket_in(neighbour, socket.socket) as control:
            fcntl.ioctl(control, _SIOCSIFFLAGS, struct.pack("=16sH22x", f"to-{name}".encode(), 0))


def remove_gateway(name):
    sh(name, f"ip link delete wan; ip link delete lan; ip netns delete {name}")


def _add_namespace(name):
    subprocess.run(["ip", "netns", "add", name], check=True)
    socket_in(name, lambda: [Path("/proc/sys/net", key).write_text(value) for key, value in _SYSCTLS.items()])
