"""charon's range of SPIs. `tests/daemon/doctor/test_networkd.py` and the lab test the drop-ins."""

import os
import re

import pytest

from gossipsa.cli.setup.plan.options import SetupOptions
from gossipsa.cli.setup.plan.plan import FilePlan
from gossipsa.cli.setup.plan.planner import make_plan
from gossipsa.cli.setup.plan.restart import why_restart
from gossipsa.cli.setup.plan.survey import survey_host
from gossipsa.cli.setup.precautions import choose_range, plan_spi_range, write_precautions
from gossipsa.daemon.doctor.examine import examine
from gossipsa.daemon.doctor.spi_ranges import DEFAULT_RANGE, SLICES, compare_spi_ranges, configured_range
from gossipsa.findings import GatewayDigest
from tests.cli.setup.test_gateway import FIRST, _host, become_second_host, pytestmark, run

__all__ = ["_host", "pytestmark"]


def about_spis(gateway):
    """Returns the severities of doctor's findings, and whether each check that could not run is required."""
    found = examine(gateway.configuration, is_running=True)
    findings = [each.severity for each in found.findings if "SPIs" in each.cause]
    return findings, [each.required for each in found.not_checked if "charon started" in each.reason]


def overlapping(ranges):
    digests = {name: GatewayDigest(unix_s=0, spi_range=each) for name, each in ranges.items()}
    return [each.gateway for each in compare_spi_ranges(digests)]


def test_an_existing_gateway_gets_its_range_without_a_restart(gateway):
    run(gateway, FIRST)
    gateway.charon_file.write_text(re.sub(r".*(spi_m|SPIs).*\n", "", gateway.charon_file.read_text()))
    os.utime(gateway.charon_file, (0, 0))
    gateway.restart_charon()
    assert about_spis(gateway) == (["warning"], [])
    printed = run(gateway, "--yes")
    assert "gossipsa.conf, which takes effect when charon next starts:\n  charon.spi_min = 0xc" in printed
    assert "estart charon" not in printed
    assert why_restart(survey_host()) is None
    assert about_spis(gateway) == ([], [False])
    assert "Nothing to change" in run(gateway, "--yes")
    gateway.restart_charon()
    assert about_spis(gateway) == ([], [])
    assert examine(gateway.configuration, is_running=True).digest.spi_range in SLICES


def test_init_guesses_no_range_before_the_gateway_has_joined(gateway):
    gateway.init()
    assert configured_range(gateway.settings) is None


def test_a_joining_gateway_gets_another_range(gateway):
    printed = run(gateway, FIRST)
    first = configured_range(gateway.settings)
    gateway.charon_file.unlink()
    run(gateway, become_second_host(gateway, printed))
    assert configured_range(gateway.settings) in set(SLICES) - {first}


@pytest.mark.parametrize("setting", ["spi_min = 0xc8000000", "spi_min = 0xc1000000\nspi_max = 0xc1ffffff"])
@pytest.mark.parametrize("file", ["gossipsa.conf", "site.conf"])
def test_the_operators_range_stays_even_if_it_overlaps(gateway, file, setting):
    gateway.write(f"strongswan.d/{file}", f"charon {{\n{setting}\n}}\n")
    before = configured_range(gateway.settings)
    run(gateway, FIRST)
    plan_again(gateway, {"b": before})
    assert configured_range(gateway.settings) == before


def test_doctor_names_a_later_range_of_the_operator_that_is_overridden(gateway):
    run(gateway, FIRST)
    gateway.write("strongswan.d/charon.conf", "charon {\nspi_min = 0xd1000000\nspi_max = 0xd1ffffff\n}\n")
    gateway.restart_charon()
    assert configured_range(gateway.settings) in SLICES
    assert about_spis(gateway)[0] == ["warning"]


def test_a_repeat_gives_up_a_range_that_another_gateway_has(gateway):
    run(gateway, FIRST)
    before = configured_range(gateway.settings)
    plan_again(gateway, {"b": before})
    assert configured_range(gateway.settings) in set(SLICES) - {before}
    assert gateway.charon_file.read_text().count("spi_min") == 1


def plan_again(gateway, others):
    survey = survey_host()
    plan, _ = make_plan(survey, SetupOptions(config=gateway.config))
    plan_spi_range(plan, survey, "a", others)
    assert not write_precautions(plan.precautions, FilePlan.write)


def test_the_ranges_of_a_growing_mesh_raise_no_warning():
    ranges = {}
    for number in range(20):
        ranges[f"gw{number}"] = choose_range(f"gw{number}", ranges)
        assert overlapping(ranges) == []
    assert sorted(ranges.values()) == sorted([*SLICES, *[DEFAULT_RANGE] * 4])


def test_a_gateway_avoids_the_likely_range_of_one_that_does_not_answer():
    assert all(choose_range(f"gw{number}", {"a": None}) != choose_range("a", {}) for number in range(100))


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({}, []),
        ({"spi_min": "0xc1000000"}, []),
        ({"spi_min": "0xC0FFFFFF"}, ["a", "b"]),
        ({"spi_min": "3221225472", "spi_max": "256"}, ["a", "b"]),
        ({"spi_min": "many", "spi_max": "0xc1ffffff"}, ["a", "b"]),
    ],
)
def test_doctor_compares_the_ranges_as_charon_reads_them(settings, expected):
    other = configured_range({f"charon.{name}": value for name, value in settings.items()})
    assert overlapping({"a": SLICES[0], "b": other}) == expected
