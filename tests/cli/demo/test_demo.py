"""The whole demo, small: real daemons as processes, one of them killed."""

import re
from io import StringIO
from pathlib import Path

import pytest
from rich.console import Console

from gossipsa.cli import main
from gossipsa.cli.demo.pair import run_pair
from gossipsa.cli.demo.run import DemoOptions, run_demo
from gossipsa.cli.demo.terminal import Terminal


async def test_clients_of_a_killed_gateway_fail_over(tmp_path: Path) -> None:
    output = StringIO()
    options = DemoOptions(
        clients=6,
        gateways=3,
        packets_a_second=10,
        picture=tmp_path / "takeover.png",
        before_kill_s=0.5,
        after_takeover_s=1.0,
    )
    verdict = await run_demo(options, console=Console(file=output, width=120))

    assert verdict.failures == ()
    assert len(verdict.moved) == 2
    assert len(verdict.undisturbed) == 4
    assert options.picture.read_bytes().startswith(b"\x89PNG")
    text = output.getvalue()
    for words in ("killed with SIGKILL", "declared dead", "for 2 of 2 clients", "without reconnecting"):
        assert words in text


@pytest.mark.long
@pytest.mark.alone
async def test_service_address_keeps_its_clients_through_a_reboot_and_a_power_cut() -> None:
    output = StringIO()
    options = DemoOptions(clients=12, gateways=3, packets_a_second=10, picture=None)
    moves = await run_pair(options, Terminal(output))
    assert [each.cause for each in moves] == ["amsterdam reboots", "brussels is killed"]
    assert re.findall(r"4 clients moved to (\w+)", output.getvalue()) == ["brussels", "amsterdam"]


@pytest.mark.parametrize(
    "arguments",
    [
        ["--gateways", "2"],
        ["--clients", "4"],
        ["--rate", "0"],
        ["--clients", "many"],
        ["--out", "/dev/null/there"],
    ],
)
def test_impossible_arguments_are_refused(arguments: list[str]) -> None:
    with pytest.raises(SystemExit):
        main(["demo", *arguments])
