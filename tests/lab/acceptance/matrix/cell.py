"""Strikes one gateway, repairs it, and records what clients and the operator see."""

import contextlib
import dataclasses
import subprocess
import time
from collections import Counter
from pathlib import Path

from tests.lab.acceptance.clients import ACCESS
from tests.lab.acceptance.console import say
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.matrix.faults import STANDBY, Cell
from tests.lab.acceptance.matrix.mesh import RECOVERY_S, Mesh, Status, comes_true, wait_for_replies
from tests.lab.acceptance.matrix.predictions import Prediction, Result, predicted
from tests.lab.acceptance.network import OUTSIDE
from tests.lab.acceptance.traffic import Loss, Traffic
from tests.lab.capture import Capture, Exchange, repeated_sequence_numbers
from tests.lab.clear_text import ClearTextWatch

RECORD_FILE = "record.json"
_AFTER_REPAIR_S = 2.0
"""Traffic is watched at least this long after the mesh is healthy again."""


@dataclasses.dataclass(kw_only=True)
class Phase:
    """The time of the fault, or the time from the start of its repair."""

    began_s: float
    silent_flows: list[str]
    """Flows without traffic when `status` was read."""
    status: dict[str, Status]
    admits_newcomer: bool


@dataclasses.dataclass(kw_only=True)
class Record:
    victim: str
    phases: dict[str, Phase] = dataclasses.field(default_factory=dict)
    error: str = ""
    """Why the cell did not reach its end, such as a command that failed or a shutdown that hung."""
    has_recovered: bool = False
    losses: list[Loss] = dataclasses.field(default_factory=list)
    reconnects: list[str] = dataclasses.field(default_factory=list)
    """Clients that lost their session or started a new one."""
    clear_text: dict[str, int] = dataclasses.field(default_factory=dict)
    esp_packets: int = 0
    repeated_sequence_numbers: int = 0
    prediction: Prediction | None = None
    result: Result | None = None

    @property
    def outage_s(self) -> float:
        return max((loss.outage_s for loss in self.losses), default=0.0)


def victim_of(mesh: Mesh, cell: Cell) -> Gateway:
    return mesh.others(mesh.owner())[0] if cell.role == STANDBY else mesh.owner()


def observe(mesh: Mesh, cell: Cell, directory: Path) -> Record:
    """Run one cell on a healthy mesh. The captures go to the directory."""
    victim = victim_of(mesh, cell)
    record = Record(victim=victim.name)
    watch = ClearTextWatch(directory / "clear-text.pcap", namespace=OUTSIDE)
    capture = Capture(ACCESS, "uplink", directory / "clients.pcap")
    traffic = mesh.start_traffic()
    try:
        _strike_and_repair(mesh, cell, victim, traffic, record)
    except (RuntimeError, OSError, subprocess.SubprocessError) as error:
        record.error = str(error)
    traffic.stop()
    record.losses = list(traffic.losses())
    record.clear_text = dict(Counter(str(each) for each in watch.stop() if not mesh.layout.is_expected(each)))
    packets = capture.stop()
    mesh.after_cell.close()
    initiators = {
        each.source for each in packets.ike if each.exchange == Exchange.IKE_SA_INIT and not each.is_response
    }
    record.reconnects = [
        each.name for each in mesh.clients if each.public_address in initiators or not each.session()
    ]
    record.esp_packets = len(packets.esp)
    record.repeated_sequence_numbers = len(repeated_sequence_numbers(packets.esp))
    return record


def _strike_and_repair(mesh: Mesh, cell: Cell, victim: Gateway, traffic: Traffic, record: Record) -> None:
    def begin(phase: str) -> float:
        say(f"{cell.name}: {phase} of {victim.name} at {time.strftime('%T')}")
        return time.time()

    def look(began_s: float, entrance: Gateway) -> Phase:
        return Phase(
            began_s=began_s,
            silent_flows=wait_for_replies(traffic, mesh.outage_patience_s),
            status=mesh.statuses(),
            admits_newcomer=mesh.admits_newcomer(entrance),
        )

    if silent := wait_for_replies(traffic, 3):
        raise RuntimeError(f"no traffic before the fault: {silent}")
    others = mesh.others(victim)
    drained = others if cell.fault.is_unsafe else []
    for gateway in drained:
        mesh.type(gateway, "gossipsa drain")
        comes_true(lambda: all(each.draining for each in mesh.report(victim).members), 5)
    if cell.fault.predicted_as and mesh.has_predictions:
        record.prediction = predicted(cell.fault.predicted_as, mesh.report(victim))
        before = _event_counts(mesh, others)
    began_s = struck_s = begin("fault")
    with contextlib.contextmanager(cell.fault.injection)(mesh, victim):
        time.sleep(cell.fault.lasts_s)
        record.phases["fault"] = look(began_s, mesh.others(victim)[0])
        if record.prediction:
            new = {name: counts - before[name] for name, counts in _event_counts(mesh, others).items()}
            record.result = Result(
                moved={name: counts["client-moved"] for name, counts in new.items()},
                holders=[name for name, counts in new.items() if counts["address-held"]],
            )
        began_s = begin("repair")
    for gateway in drained:
        mesh.type(gateway, "gossipsa undrain")
    record.has_recovered = comes_true(mesh.is_ready, RECOVERY_S, interval_s=1)
    recovered_s = time.monotonic()
    record.phases["repair"] = look(began_s, victim)
    time.sleep(max(0.0, recovered_s + _AFTER_REPAIR_S - time.monotonic()))
    if record.result:
        entries = (each for each in mesh.history(others[0]) if each.gateway == victim.name)
        record.result.history = next((it for it in entries if it.time + it.duration_s >= struck_s), None)


def _event_counts(mesh: Mesh, gateways: list[Gateway]) -> dict[str, Counter[str]]:
    return {each.name: Counter(mesh.report(each).counts) for each in gateways}
