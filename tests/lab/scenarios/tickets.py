"""Clients behind a NAT of whom no gateway that lives knows anything: they bring their state themselves."""

import time
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.client_helper import ClientHelper
from tests.lab.client_kind import ClientKind
from tests.lab.cut_behind_nat import cut_power
from tests.lab.gossipsa_configuration import trust_without
from tests.lab.laboratory import Laboratory
from tests.lab.waiting import wait_until

_MANY = 200
_RENEWED_S = 20.0
"""Helpers that are not told come after a minute."""
_NEW_ADDRESS = "10.0.1.77"


def tickets(results: Path) -> dict[str, Any]:
    """A mesh without copies, whose gateway a loses power."""
    return cut_power(results, replicas=0)


def tickets_of_many(results: Path) -> dict[str, Any]:
    """The same with 200 clients at once."""
    return cut_power(results, replicas=0, clients=_MANY, timeout_s=60)


def tickets_where_copies_died(results: Path) -> dict[str, Any]:
    """A mesh with one copy of each client. The gateway that has most of them dies with the owner."""
    return cut_power(results, replicas=1, clients=6, dying=("a", "b"), timeout_s=40)


def tickets_beside_a_revoked_gateway(results: Path) -> dict[str, Any]:
    """A mesh without copies. Gateway b is expelled while the clients have tickets that it could open.

    Only gateway c is given the list.
    """
    renewed_s = []

    def revoke(lab: Laboratory, helper: ClientHelper) -> None:
        exposed = {status.ike_spis for status in lab.client_statuses().values()}
        told = lab.nodes["c"].command("trust", str(trust_without("b", lab.scratch)), timeout_s=60)
        assert told.returncode == 0, told.stderr
        began_s = time.monotonic()
        wait_until(
            lambda: exposed.isdisjoint(status.ike_spis for status in lab.client_statuses().values()),
            timeout_s=_RENEWED_S,
            what="new IKE_SAs",
            interval_s=0.2,
        )
        renewed_s.append(round(time.monotonic() - began_s, 2))
        helper.wait_until_each(
            "tickets that are for gateway c alone",
            lambda connection: len(connection["others"]) == 1 and connection["ticket"] == "kept",
            clients=len(lab.clients),
        )

    findings = cut_power(results, replicas=0, before=revoke, timeout_s=40)
    figures = f"all had new IKE_SAs {renewed_s[0]} s after the revocation"
    print(figures)
    return {**findings, "expelled": ["b"], "figures": f"{findings['figures']}; {figures}"}


def tickets_from_another_network(results: Path) -> dict[str, Any]:
    """A mesh without copies. The clients get another address right after their gateway lost power.

    All have MOBIKE: without it strongSwan itself begins anew when its address changes.
    """

    def change_network() -> None:
        topology.change_address(topology.CLIENT, _NEW_ADDRESS)

    kind = ClientKind(is_masqueraded=True)
    return cut_power(results, kind=kind, replicas=0, meanwhile=change_network, timeout_s=40)
