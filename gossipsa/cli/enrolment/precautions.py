"""Gives a gateway that is enrolled step by step the precautions that `gossipsa setup` writes."""

from collections.abc import Iterable

from gossipsa.cli.setup.mesh import comes_true, examine_mesh, is_running, status_of
from gossipsa.cli.setup.plan.charon_plan import own_file
from gossipsa.cli.setup.plan.plan import FilePlan, Plan, read_if_present
from gossipsa.cli.setup.plan.plan_view import advise_file, advise_warnings
from gossipsa.cli.setup.plan.survey import survey_host
from gossipsa.cli.setup.precautions import plan_spi_range, write_precautions
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.doctor.spi_ranges import configured_range
from gossipsa.errors import GossipsaError

_JOIN_S = 5.0


def add_precautions(files: Iterable[FilePlan]) -> None:
    """Write the files, and warn of those that cannot be written."""

    def write(each: FilePlan) -> None:
        each.write()
        advise_file(each, is_dry_run=False)

    advise_warnings(write_precautions(files, write))


def missing_spi_range(configuration: Configuration) -> list[FilePlan]:
    """Plan a range for a charon that has none. Only a running gossipsa knows the other gateways' ranges."""
    if configuration.charon is None:
        return []
    survey = survey_host(configuration.charon.vici_path)
    if survey.files.file is None or configured_range(survey.settings):
        return []
    file, config = own_file(survey.files.file), configuration.file
    try:
        if (text := read_if_present(file)) is None or not is_running(config):
            return []
        comes_true(lambda: bool(status_of(config).members), within_s=_JOIN_S)
        plan = Plan(files=[FilePlan(file=file, old=text, new=text)])
        plan_spi_range(plan, survey, status_of(config).name, examine_mesh(config).spi_ranges)
    except GossipsaError as error:
        advise_warnings([f"charon has no range of SPIs yet: {error}"])
        return []
    return plan.precautions
