"""What disturbs the gateways' probes of a service address, but no client. The address must stay."""

import contextlib
import itertools
import socket
import threading
from collections.abc import Iterator, Sequence

from gossipsa.core.addresses._probes import Leg
from tests.lab.acceptance.deployment import INTERNET
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.matrix.mesh import Mesh
from tests.lab.acceptance.network import shell
from tests.lab.namespaces import socket_in

_IKE = "-p udp -m multiport --dports 500,4500"
_UFW_LIMIT = (
    "-i lo -j ACCEPT",
    "-m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT",
    f"{_IKE} -m conntrack --ctstate NEW -m recent --set",
    f"{_IKE} -m conntrack --ctstate NEW -m recent --update --seconds 30 --hitcount 6 -j REJECT",
)
_BURST, _BURST_S = 60, 0.02
"""Three times as many probes as a gateway reads."""


@contextlib.contextmanager
def _input_rules(gateways: Sequence[Gateway], rules: Sequence[str]) -> Iterator[None]:
    def apply(option: str) -> None:
        for gateway, rule in itertools.product(gateways, rules):
            shell(f"iptables-legacy -w {option} INPUT {rule}", namespace=gateway.name)

    apply("-A")
    try:
        yield
    finally:
        apply("-D")


@contextlib.contextmanager
def _false_probes(mesh: Mesh) -> Iterator[None]:
    stopping = threading.Event()

    def send(link: socket.socket) -> None:
        while not stopping.wait(_BURST_S):
            for _ in range(_BURST):
                link.sendto(bytes((Leg.PROBE, 0, 0)), (mesh.layout.service_address, 4500))

    with socket_in(INTERNET, lambda: socket.socket(type=socket.SOCK_DGRAM)) as link:
        thread = threading.Thread(target=send, args=[link])
        thread.start()
        try:
            yield
        finally:
            stopping.set()
            thread.join()


NUISANCES = {
    "standby-firewall": lambda mesh: _input_rules(mesh.others(mesh.owner()), [f"-i eth0 {_IKE} -j DROP"]),
    "rate-limit": lambda mesh: _input_rules(mesh.gateways, _UFW_LIMIT),
    "false-probes": _false_probes,
}
IMPAIRING = ("standby-firewall",)
"""These leave the clients without a working standby, so an alarm is right."""
