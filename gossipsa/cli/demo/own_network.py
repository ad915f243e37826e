"""A private network for the playground, in which gateways can be disconnected without touching the host's.

Each gateway has a network namespace. The clients are in the namespace of this process, which routes between
the gateways. Sockets that were opened earlier, such as the web page's, stay in the host's network.
"""

import os
import shutil
import subprocess
import threading
from contextlib import suppress
from ipaddress import IPv4Address
from pathlib import Path

from gossipsa.cli.demo.service_address import SERVICE_INDEX

_GATEWAYS = IPv4Address("10.83.0.0")
_CLIENTS = IPv4Address("10.83.128.0")
_TOOLS = ("ip", "nft", "nsenter")
# Packets are dropped without an ICMP error, as when a link fails.
_RULES = """
table ip playground {
    set alone { type ipv4_addr; }
    set unplugged { type ifname; }
    set island { type ipv4_addr; }
    chain between_gateways {
        type filter hook forward priority 0;
        ip saddr @alone drop
        ip daddr @alone drop
        ip saddr @island ip daddr != @island drop
        ip saddr != @island ip daddr @island drop
    }
    chain to_clients {
        type filter hook input priority 0;
        iifname @unplugged drop
    }
}
"""
# Like a cloud's API, this fails for a gateway that is cut off. Arguments: link, `take` or `leave`, address.
_MOVE = """
[ "$1" = take ] || exit 0
if nft list set ip playground unplugged | grep -qw "$0"; then echo "this gateway is cut off" >&2; exit 1; fi
ip route replace "$2" dev "$0"
"""


class OwnNetwork:
    """Connects gateways and clients, and drops the packets of gateways that are cut off or partitioned.

    Args:
        gateways: how many.

    Raises:
        OSError: this user cannot set up network namespaces, or a tool is missing. Nothing has changed then.
    """

    def __init__(self, gateways: int) -> None:
        missing = [tool for tool in _TOOLS if _find(tool) is None]
        if missing:
            raise FileNotFoundError(f"they need {' and '.join(missing)}, which this system does not have")
        # A process cannot return to the host's network, and any later step may be forbidden. So a child
        # process tries first.
        child = os.fork()
        if not child:
            try:
                self._build(1)
                os._exit(0)
            finally:
                os._exit(1)
        if os.waitpid(child, 0)[1]:
            raise PermissionError("this user cannot set up network namespaces with veth and nftables")
        self._build(gateways)

    def _build(self, gateways: int) -> None:
        _leave_host_network()
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1", encoding="ascii")
        _run("ip link set lo up")
        # Makes all of the clients' addresses local.
        _run(f"ip route add local {_CLIENTS}/17 dev lo")
        _run("nft -f -", _RULES)
        self._places = [_new_namespace() for _ in range(gateways)]
        for index in range(gateways):
            self._connect(index)

    def gateway(self, index: int) -> IPv4Address:
        """The address of a gateway."""
        return _GATEWAYS + 1 + index

    def client(self, index: int) -> IPv4Address:
        """An address for a client."""
        return _CLIENTS + 1 + index

    def inside(self, index: int) -> tuple[str, ...]:
        """The prefix that runs a command in a gateway's namespace."""
        return (_find("nsenter") or "nsenter", f"--net=/proc/{os.getpid()}/fd/{self._places[index]}")

    def address_command(self, index: int) -> tuple[str, ...]:
        """The `[addresses] command` with which a gateway routes the service address to itself."""
        enter = ("env", f"PATH={_search_path()}", "nsenter", f"--net=/proc/{os.getpid()}/ns/net")
        return (*enter, "sh", "-c", _MOVE, f"gateway{index}")

    def set_alone(self, gateway: IPv4Address, *, is_alone: bool) -> None:
        """Cut a gateway off from all gateways and clients, or reconnect it."""
        self._set("alone", gateway, is_alone)
        self._set("unplugged", f"gateway{int(gateway) - int(self.gateway(0))}", is_alone)

    def set_island(self, gateway: IPv4Address, *, is_there: bool) -> None:
        """Move a gateway to the other side of a partition between gateways, or back. Clients reach both."""
        self._set("island", gateway, is_there)

    def _connect(self, index: int) -> None:
        address, near = self.gateway(index), f"gateway{index}"
        enter = " ".join(self.inside(index))
        _run(f"ip link add {near} type veth peer name wan")
        _run(f"ip link set wan netns /proc/{os.getpid()}/fd/{self._places[index]}")
        _run(f"ip link set {near} up")
        _run(f"ip route add {address} dev {near}")
        _run(f"{enter} ip link set lo up")
        _run(f"{enter} ip address add {address}/32 dev wan")
        _run(f"{enter} ip route add local {self.gateway(SERVICE_INDEX)} dev lo")
        _run(f"{enter} ip link set wan up")
        _run(f"{enter} ip route add default dev wan")
        # The gateway's default route has no next hop, so this side must answer ARP for every address.
        Path(f"/proc/sys/net/ipv4/conf/{near}/proxy_arp").write_text("1", encoding="ascii")
        # By default each answer is delayed by up to 0.8 s, which would be added to every failover.
        with suppress(OSError):
            Path(f"/proc/sys/net/ipv4/neigh/{near}/proxy_delay").write_text("0", encoding="ascii")

    def _set(self, name: str, gateway: IPv4Address | str, is_in: bool) -> None:
        change = "add" if is_in else "delete"
        _run("nft -f -", f"{change} element ip playground {name} {{ {gateway} }}\n")


def _leave_host_network() -> None:
    """Move this process to a new network namespace. Must be called before any thread is started."""
    user, group = os.geteuid(), os.getegid()
    os.unshare(os.CLONE_NEWNET | (0 if user == 0 else os.CLONE_NEWUSER))
    if user != 0:
        for name, text in (("setgroups", "deny"), ("uid_map", f"0 {user} 1"), ("gid_map", f"0 {group} 1")):
            Path("/proc/self", name).write_text(text, encoding="ascii")


def _new_namespace() -> int:
    """Create a network namespace, and return a file descriptor that keeps it alive."""
    opened: list[int] = []

    def make() -> None:
        # unshare(2) moves only the calling thread.
        os.unshare(os.CLONE_NEWNET)
        opened.append(os.open("/proc/thread-self/ns/net", os.O_RDONLY))

    thread = threading.Thread(target=make)
    thread.start()
    thread.join()
    return opened[0]


def _search_path() -> str:
    """An ordinary user's PATH lacks the directories of `nft` and `ip`."""
    return f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin"


def _find(tool: str) -> str | None:
    return shutil.which(tool, path=_search_path())


def _run(command: str, text: str = "") -> None:
    environment = {**os.environ, "PATH": _search_path()}
    subprocess.run(command.split(), input=text, text=True, check=True, env=environment, capture_output=True)
