"""The lab's gateways behind a cloud's 1:1 NAT: 10.0.N.2 is private, and 198.51.100.N is public."""

import contextlib
import dataclasses
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

from tests.lab import laboratory, topology
from tests.lab.client_kind import ClientKind
from tests.lab.gossipsa_configuration import MESH_PORT
from tests.lab.laboratory import Laboratory

_OWN = {gateway.address: f"198.51.100.{gateway.address.split('.')[2]}" for gateway in topology.GATEWAYS}
_FLOATING = {each.service(4): f"198.51.100.{each.service(4).split('.')[3]}" for each in topology.GATEWAYS}
PUBLIC = _OWN | _FLOATING
"""By private address."""


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class PublicClients(ClientKind):
    """Clients that know only the gateways' public addresses."""

    def gateway_address(self, gateway: topology.Gateway) -> str:
        return PUBLIC[ClientKind.gateway_address(self, gateway)]


@contextlib.contextmanager
def laboratory_behind_nat(results: Path, *, clients: int, kind: PublicClients) -> Iterator[Laboratory]:
    """A lab whose gateways are configured with `listen` and `advertise`, and no IKE address."""
    write = laboratory.write_configurations

    def write_for_nat(*arguments: Any, **options: Any) -> dict[str, Path]:
        written = write(*arguments, **options)
        for name, file in written.items():
            private = topology.GATEWAY[name].address
            text = re.sub(r"(?m)^addresses = .*\n", "", file.read_text())
            for address, public in _OWN.items():
                text = text.replace(f'"{address}:', f'"{public}:')
            file.write_text(text.replace("listen = ", f'listen = "{private}:{MESH_PORT}"\nadvertise = ', 1))
        return written

    seen_at = {PUBLIC[gateway.address]: gateway for gateway in topology.GATEWAYS}
    with (
        mock.patch.object(laboratory, "write_configurations", write_for_nat),
        mock.patch.dict(topology.GATEWAY_AT, seen_at),
        Laboratory(results, clients=clients, bystanders=1, kind=kind) as lab,
    ):
        _translate()
        yield lab


def _translate() -> None:
    """Like a cloud, the router drops packets to private addresses, and packets with a foreign source."""
    rules = [f"-t raw -A PREROUTING -d {private} -j DROP" for private in _OWN]
    rules += [
        f"-t raw -A PREROUTING -i {topology.towards(each.name)} -s 198.51.100.0/24 -j DROP"
        for each in topology.GATEWAYS
    ]
    # Gateways share the private network of the floating addresses, and probe those directly.
    floating = topology.SERVICE_NETWORKS[4]
    rules += [
        f"-t raw -A PREROUTING -i {topology.towards(host.name)} -d {floating} -j DROP"
        for host in topology.CLIENT_HOSTS
    ]
    for private, public in PUBLIC.items():
        rules += [
            f"-t nat -A PREROUTING -d {public} -j DNAT --to {private}",
            f"-t nat -A POSTROUTING -s {private} -j SNAT --to {public}",
        ]
    script = "\n".join(f"iptables-legacy -w {rule}" for rule in rules)
    topology.in_namespace(topology.ROUTER, ["sh", "-ec", script])
