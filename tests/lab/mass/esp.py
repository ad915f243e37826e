"""Compares ESP through a gateway with gossipsa and through one without, in one boot.

The speed of a single path varies threefold, so transfers alternate, and each is compared with its neighbour.
"""

import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from tests.lab import topology
from tests.lab.client_kind import ClientKind
from tests.lab.laboratory import Laboratory
from tests.lab.namespaces import socket_in
from tests.lab.vrrp_pair import replace_in

_TRANSFER_BYTES, _PAIRS = 8 << 20, 15
_SERVER = (topology.SERVER_ADDRESS, 9)


def paired_rates(results: Path, *, is_in_udp: bool) -> list[tuple[float, float]]:
    """Return pairs of TCP rates in bits a second: with gossipsa, and without."""
    with (
        Laboratory(results, clients=1, bystanders=1, kind=ClientKind(service="lan")) as lab,
        ExitStack() as stack,
    ):
        topology.put_gateways_in_one_rack(clients=topology.CLIENT_HOSTS)
        plain = topology.GATEWAY["c"]
        topology.in_namespace("c", ["ip", "address", "add", f"{plain.service(4)}/32", "dev", plain.wan])
        for charon in lab.gateways.values() if is_in_udp else ():
            replace_in(
                charon.swanctl_directory / "swanctl.conf", {" proposals = ": " encap = yes\nproposals = "}
            )
        lab.start_gateways()
        lab.start_gossipsa(replicas=1, without=["c"])
        lab.connect_clients()
        lab.connect_bystanders()
        listener = stack.enter_context(socket_in(topology.SERVER, lambda: socket.create_server(_SERVER)))
        links = []
        for host, status in (
            (topology.CLIENT, lab.client_statuses()["c000"]),
            (topology.BYSTANDER, lab.bystander_statuses()["z000"]),
        ):
            for side, link in ((topology.ROUTER, topology.towards(host.name)), (host.name, host.wan)):
                topology.in_namespace(side, ["tc", "qdisc", "delete", "dev", link, "root"])
            source = (status.virtual_address, 0)
            sender = socket_in(host.name, lambda at=source: socket.create_connection(_SERVER, 30, at))
            links.append((stack.enter_context(sender), stack.enter_context(listener.accept()[0])))
        pool = stack.enter_context(ThreadPoolExecutor(1))
        sent, received = bytes(_TRANSFER_BYTES), bytearray(_TRANSFER_BYTES)

        def rate(sender: socket.socket, receiver: socket.socket) -> float:
            began_s = time.monotonic()
            pool.submit(sender.sendall, sent)
            receiver.recv_into(received, 0, socket.MSG_WAITALL)
            return 8 * _TRANSFER_BYTES / (time.monotonic() - began_s)

        # The first pair only warms up, and the order changes with each.
        orders = ((-1) ** each for each in range(_PAIRS + 1))
        return [tuple(rate(*link) for link in links[::order])[::order] for order in orders][1:]
