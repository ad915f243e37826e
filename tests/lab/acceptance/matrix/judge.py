"""Compares a cell's record with the promise: no session is lost, and a standby's fault costs no packet."""

from collections.abc import Iterator
from dataclasses import replace

from tests.lab.acceptance.matrix import predictions
from tests.lab.acceptance.matrix.cell import Record
from tests.lab.acceptance.matrix.faults import NO_LOSS, STANDBY, Cell
from tests.lab.acceptance.matrix.layouts import BYSTANDER
from tests.lab.acceptance.matrix.mesh import HEALTHY, OFF

LATE_S = 3.0
"""An outage that exceeds its limit by more than this is not put down to a busy machine."""


def violations(cell: Cell, record: Record) -> Iterator[str]:
    """Yield what breaks the promise."""
    if record.error:
        yield record.error
    elif not record.has_recovered:
        yield f"not healthy after the repair: {record.phases['repair'].status}"
    if record.prediction and record.result:
        lost = len(record.reconnects)
        yield from predictions.violations(
            cell.fault.predicted_as, record.prediction, record.result, lost=lost
        )
    if record.clear_text:
        yield f"clear text: {record.clear_text}"
    if record.repeated_sequence_numbers:
        yield f"{record.repeated_sequence_numbers} sequence numbers were used twice"
    if not record.esp_packets:
        yield "the capture has no ESP"
    if not cell.fault.is_unsafe:
        yield from _service(cell, record)


def has_only_missed_times(cell: Cell, record: Record) -> bool:
    """Tell whether all violations are outages that the fault may cause, and that were a little too long."""
    if not cell.fault.outage_max_s or any(phase.silent_flows for phase in record.phases.values()):
        return False
    patient = replace(cell.fault, outage_max_s=cell.fault.outage_max_s + LATE_S)
    return not any(violations(Cell(patient, cell.role), record))


def _service(cell: Cell, record: Record) -> Iterator[str]:
    yield from _outages(cell, record)
    if record.reconnects:
        yield f"sessions lost: {record.reconnects}"
    for name, phase in record.phases.items():
        states = {each.state for each in phase.status.values()} - {OFF}
        if not phase.admits_newcomer:
            yield f"{name}: a new client has no service"
        if phase.silent_flows and HEALTHY in states:
            yield f"{name}: a gateway reports health while clients have no traffic"
        elif name == "fault" and cell.fault.is_lasting and states == {HEALTHY}:
            yield "no gateway's status shows the fault"


def summary(cell: Cell, record: Record) -> str:
    """Return one line with the findings, and one for each violation."""
    found = list(violations(cell, record))
    phases = "; ".join(
        f"{name}: new client {'yes' if phase.admits_newcomer else 'NO'}, "
        + ", ".join(f"{gateway} {status.state}" for gateway, status in phase.status.items())
        for name, phase in record.phases.items()
    )
    head = (
        f"{'FAIL' if found else 'PASS'} {cell.name} ({record.victim}): outage {record.outage_s} s, "
        f"{len(record.reconnects)} reconnects, {sum(record.clear_text.values())} clear; {phases}"
    )
    return "\n    ! ".join((head, *found))


def _outages(cell: Cell, record: Record) -> Iterator[str]:
    """Yield the longest outage of each phase that exceeds its limit."""
    worst = {}
    repair = record.phases.get("repair")
    for loss in sorted(record.losses, key=lambda each: each.outage_s):
        is_struck = cell.role != STANDBY and (BYSTANDER not in loss.flow or cell.fault.strikes_new_owner)
        limit_s = (
            cell.fault.outage_max_s + cell.fault.network_down_s if is_struck else cell.fault.others_max_s
        )
        if limit_s == NO_LOSS or loss.outage_s > limit_s:
            phase = "repair" if repair and loss.began_s >= repair.began_s else "fault"
            worst[phase] = (
                f"{phase}: {loss.flow} lost {loss.pings} pings in {loss.outage_s} s; the limit is {limit_s} s"
            )
    yield from worst.values()
