"""A stalled gateway resumes, and answers the CHILD_SA rekey of a client that has failed over meanwhile."""

import os
import signal
import time
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.laboratory import Laboratory
from tests.lab.waiting import wait_until

_NEVER_MS = 3_600_000
_TIMEOUT_S = 60.0


def late_rekey(results: Path) -> dict[str, Any]:
    """The gateway resumes before the client retransmits, so that the new owner cannot answer first."""
    with Laboratory(results, clients=1, bystanders=0) as lab:
        lab.start_gateways()
        lab.start_gossipsa(rekey_delay_ms=_NEVER_MS)
        lab.connect_clients()
        lab.wait_replicated(copies=2)
        # A mesh that has just formed detects a failure more slowly.
        time.sleep(5)
        before, host = lab.client_statuses(), lab.client_host
        ((_, first),) = host.sas()

        os.kill(lab.nodes["a"].pid, signal.SIGSTOP)
        os.kill(lab.gateways["a"].pid, signal.SIGSTOP)
        with host.vici() as vici:
            vici.request("rekey", {"child-id": next(iter(first["child-sas"].values()))["uniqueid"]})
        standbys = [lab.nodes[name] for name in "bc"]
        wait_until(
            lambda: any(node.count_logged("client-moved") for node in standbys),
            timeout_s=_TIMEOUT_S,
            what="the takeover",
        )
        os.kill(lab.gateways["a"].pid, signal.SIGCONT)
        time.sleep(1)
        os.kill(lab.nodes["a"].pid, signal.SIGCONT)

        wait_until(
            lambda: any(node.count_logged("client-rekeyed") for node in standbys),
            timeout_s=_TIMEOUT_S,
            what="a new CHILD_SA",
        )
        (status,) = before.values()
        ping = ["ping", "-n", "-c3", "-i0.5", "-w15", status.virtual_address]
        topology.in_namespace("server", ping)
        return {
            "takeovers": sum(node.count_logged("client-moved") for node in standbys),
            "keeps_ike_sa": [sa["initiator-spi"] for _, sa in host.sas()] == [first["initiator-spi"]],
        }
