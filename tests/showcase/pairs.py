"""The two pairs. As a program in the lab's kernel, it sets gossipsa up and saves the gateways' disks."""

import argparse
from pathlib import Path

from tests.bench.fault_pairs import KeepalivedPair, ReconnectingClient
from tests.lab.acceptance import credentials
from tests.lab.acceptance.matrix.layouts import Layout
from tests.lab.acceptance.matrix.mesh import Mesh
from tests.lab.acceptance.one_lan import SERVICE_ADDRESS, OneLan
from tests.showcase.findings import GOSSIPSA, KEEPALIVED

DISKS = "disks"
"""The directory of the saved disks, beside the package."""


class Lan(Layout, OneLan):
    service_address = SERVICE_ADDRESS


class _GossipsaPair(Mesh):
    """Boots from the saved disks, and has the same clients as the pair with keepalived."""

    client_type = ReconnectingClient

    def __init__(self, layout: Layout, *, image: Path, package: Path, results: Path) -> None:
        self._disks = package.with_name(DISKS)
        super().__init__(layout, image=image, package=package, results=results)

    def is_ready(self) -> bool:
        """Tell whether `gossipsa status` reports every client as protected."""
        return sum(each.protected for each in self.statuses().values()) >= len(self.clients)

    def _set_up(self) -> None:
        for gateway in self.gateways:
            gateway.load_disk(self._disks)
            credentials.for_swanctl(gateway, self._authority, self.layout.users)
        self.boot(*self.gateways)


PAIRS = {GOSSIPSA: _GossipsaPair, KEEPALIVED: KeepalivedPair}


def main() -> None:
    parser = argparse.ArgumentParser()
    for option in ("--image", "--package", "--results"):
        parser.add_argument(option, type=Path, required=True)
    options = parser.parse_args()
    mesh = Mesh(Lan(), **vars(options))
    mesh.wait_ready()
    for gateway in mesh.gateways:
        gateway.cut_power()
    mesh.keep_logs()
    for gateway in mesh.gateways:
        gateway.save_disk(options.results)


if __name__ == "__main__":
    main()
