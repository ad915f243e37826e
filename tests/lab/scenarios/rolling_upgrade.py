"""Gateways of the previous release are upgraded one by one under traffic, and one goes back.

This release takes the place of whatever runs; the previous one is started when nothing runs any more.
"""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from gossipsa import __version__
from tests.lab.gossipsa_node import GossipsaNode
from tests.lab.laboratory import Laboratory
from tests.lab.waiting import wait_until
from tests.releases.earlier_release import LATEST, ROOT

_CLIENTS = 6
_COPIES = 2
_SEEN_S = 60.0
_WRONG = ("gateway-failed", "takeover-begun", "redirect-sent", "record-refused", "client-lost")


class _PreviousRelease:
    """Made before the kernel boots, which can write nothing."""

    path = LATEST.directory

    def make(self) -> None:
        LATEST.source()


def rolling_upgrade(results: Path) -> dict[str, Any]:
    """Restart gossipsa with this release on gateways a and b, and on a with the previous one again."""
    with Laboratory(results, clients=_CLIENTS, bystanders=1) as lab:
        lab.start_gateways()
        with _running_in(LATEST.source()):
            lab.start_gossipsa()
        lab.connect_bystanders()
        lab.connect_clients()
        lab.wait_replicated(copies=_COPIES)
        before = lab.client_statuses()
        upgraded = [_upgraded(lab)]
        pings, others = lab.ping_clients(), lab.ping_bystanders()
        for name, release in (("a", ROOT), ("b", ROOT), ("b", ROOT), ("a", LATEST.source())):
            node = lab.nodes[name]
            with _running_in(release):
                if release is ROOT:
                    node.replace()
                else:
                    node.stop()
                    node.start()
            wait_until(node.sees_all_members, timeout_s=_SEEN_S, what=f"gossipsa of {name} to see the mesh")
            lab.wait_replicated(copies=_COPIES)
            upgraded.append(_upgraded(lab))
            lab.timeline.note(name, f"runs {'this' if release is ROOT else 'the previous'} release")
        after = lab.client_statuses()
        return {
            "upgraded": upgraded,
            "clients": len(before),
            "same_ike_sas": [name for name in before if after[name].ike_spis == before[name].ike_spis],
            "serving": sorted(set(lab.gateways_serving().values())),
            "pings_lost": sum(log.lost for each in (pings, others) for log in each.stop().values()),
            "went_wrong": {
                event: count
                for event in _WRONG
                if (count := sum(r.event == event for node in lab.nodes.values() for r in node.reports()))
            },
            "absences_s": [round(absence, 2) for node in lab.nodes.values() for absence in _absences_s(node)],
        }


rolling_upgrade.roots = (_PreviousRelease(),)  # type: ignore[attr-defined]


def _upgraded(lab: Laboratory) -> str:
    """Return the gateways that run this release."""
    return "".join(name for name, node in lab.nodes.items() if node.status()["version"] == __version__)


@contextlib.contextmanager
def _running_in(release: Path) -> Iterator[None]:
    """Daemons that are started meanwhile are of that release: where they run comes first in Python's path."""
    before = Path.cwd()
    os.chdir(release)
    try:
        yield
    finally:
        os.chdir(before)


def _absences_s(node: GossipsaNode) -> Iterator[float]:
    """From the beginning of each farewell to the end of the next start."""
    stopping_ns = None
    for report in node.reports():
        if report.event == "daemon-stopping":
            stopping_ns = report.wall_ns
        elif report.event == "daemon-started" and stopping_ns is not None:
            yield (report.wall_ns - stopping_ns) / 1e9
            stopping_ns = None
