"""The `takeover` table."""

from collections.abc import Sequence

from rich.table import Table

from tests.bench.takeover.figures import Takeover


def takeover_table(found: Sequence[Takeover]) -> Table:
    """One row a death. Times are from the verdict."""
    table = Table(
        title="Clients of a gateway that dies, or is drained; everything on this machine, kernels in memory"
    )
    headings = (
        "gateway",
        "clients",
        "takers",
        "first answer, s",
        "last answer, s",
        "last served, s",
        "not served",
        "CPU a client, ms",
        "of the floor",
        "others' longest silence, s (before)",
        "loop held up, ms",
        "status, s",
    )
    for heading in headings:
        table.add_column(heading, justify="right")
    for each in found:
        table.add_row(
            "drained" if each.is_drain else "dies",
            f"{each.clients:,}",
            str(each.takers),
            f"{each.first_s:.2f}",
            f"{each.answered_s:.2f}",
            f"{each.served_s:.2f}",
            str(each.lost),
            f"{each.cpu_ms_a_client:.2f}",
            f"{each.cpu_ms_a_client / each.floor_ms_a_client:.0f}",
            f"{each.silence_s:.2f} ({each.silence_before_s:.2f})",
            f"{each.longest_step_ms:.0f}",
            f"{each.longest_status_s:.2f}",
        )
    return table
