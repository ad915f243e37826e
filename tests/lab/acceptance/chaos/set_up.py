"""Installs and sets up a mesh, and saves the gateways' disks. Every history boots from such disks.

They are cached for exactly one package, image, day, and version of the lab's code that this module imports.
"""

import argparse
import sys
from pathlib import Path

from tests.lab.acceptance.chaos import accounts
from tests.lab.acceptance.chaos.layouts import SWANCTL, ChaosLayout, OnePool, layout_for
from tests.lab.acceptance.chaos.router import prepare_router
from tests.lab.acceptance.manual import File
from tests.lab.acceptance.matrix.mesh import Mesh
from tests.lab.acceptance.network import ip


class RoutedMesh(Mesh):
    """A mesh whose inner router has routes for the pools and sites of all histories."""

    layout: ChaosLayout

    def _build_network(self) -> None:
        super()._build_network()
        prepare_router()
        layout, routes = self.layout, []
        for each in (*layout.entrances, *layout.control_entrances):
            if not each.next_hop:
                continue
            if each.sites:
                routes.append(f"route add {each.sites}.0.0/16 via {each.next_hop}")
            if layout.service_address or each in layout.control_entrances:
                routes.append(f"route replace {each.pool} via {each.next_hop}")
        ip("core", *routes)

    def _set_up(self) -> None:
        layout = self.layout
        for index, gateway in enumerate(self.gateways):
            entrances = layout.entrances if layout.service_address else [layout.entrances[index]]
            text = accounts.for_road_warriors(entrances, names_addresses=bool(layout.service_address))
            self._page["Starting point"].append(File(gateway.name, SWANCTL, text))
        super()._set_up()
        for gateway in self.gateways if isinstance(layout, OnePool) else ():
            file = gateway.path("/etc/gossipsa/gossipsa.toml")
            before, _, after = file.read_text().partition("\n[kernel]\n")
            file.write_text(f"{before}\n[kernel]\nannounce_own_clients = true\n{after}")


def print_sources() -> None:
    """Print the files of the lab that this process has imported."""
    print(*(each.__file__ for name, each in sys.modules.items() if name.startswith("tests.")), sep="\n")


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("layout")
    parser.add_argument("--previous", action="store_true")
    for option in ("--image", "--package", "--results"):
        parser.add_argument(option, type=Path, required=True)
    options = parser.parse_args()
    layout = layout_for(options.layout, is_previous=options.previous)
    mesh = RoutedMesh(layout(), image=options.image, package=options.package, results=options.results)
    mesh.wait_ready()
    for gateway in mesh.gateways:
        gateway.cut_power()
    if not options.previous:
        mesh.keep_logs()
    for gateway in mesh.gateways:
        gateway.save_disk(options.results)


if __name__ == "__main__":
    main()
