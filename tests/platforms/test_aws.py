"""examples/addresses/aws.py against moto on loopback. Its pauses pass on a virtual clock."""

import json
import os
import re
import socket
import subprocess
import sys
import threading
import tomllib
from collections.abc import Callable, Iterator
from pathlib import Path
from unittest import mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from examples.addresses import aws
from tests.platforms.mock_ec2 import ENVIRONMENT, PROGRAM, MockEc2, Vpc, refusal

PUBLIC = "198.51.100.100"
AT_NORTH, AT_SOUTH = ["north"] * 5, ["south"] * 5
PAGE = PROGRAM.parents[2] / "examples/addresses/aws.md"
Run = Callable[..., str]


class Clock(threading.local):
    """Replaces the module `time` in the program. Each thread's time passes only when it sleeps."""

    now_s = 0.0

    def __init__(self, pauses_s: list[float]) -> None:
        self.pauses_s = pauses_s

    def monotonic(self) -> float:
        return self.now_s

    def sleep(self, seconds: float) -> None:
        self.pauses_s.append(seconds)
        self.now_s += seconds


@pytest.fixture(scope="module")
def server() -> Iterator[MockEc2]:
    others = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
    with mock.patch.dict(os.environ, others | ENVIRONMENT, clear=True):
        started = MockEc2()
        # Each new session would parse the description of the EC2 API again.
        with mock.patch("botocore.session.get_session", return_value=started.session):
            yield started
        started.close()


@pytest.fixture
def vpc(server: MockEc2) -> Vpc:
    server.scripted.clear()
    secondary = {"north": "10.0.1.100", "south": "10.0.2.100"}
    made = Vpc(server, secondary, ["10.99.0.0/16", "fd99::/64"], public=PUBLIC)
    server.requests.clear()
    return made


@pytest.fixture
def pauses_s(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    pauses: list[float] = []
    monkeypatch.setattr(aws, "time", Clock(pauses))
    return pauses


@pytest.fixture
def run(vpc: Vpc, pauses_s: list[float], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Run:
    """Runs the program on south. Returns its error message, which is empty if it succeeds."""

    def run(*arguments: str, edit: tuple[str, str] = ("", "")) -> str:
        file = tmp_path / "aws.toml"
        file.write_text(vpc.settings("south").replace(*edit))
        monkeypatch.setattr(sys, "argv", ["aws.py", "--config", str(file), *arguments])
        try:
            aws.main()
        except SystemExit as exited:
            return str(exited.code)
        return ""

    return run


def test_take_moves_the_elastic_ip_and_every_route(server: MockEc2, vpc: Vpc, tmp_path: Path) -> None:
    (tmp_path / "aws.toml").write_text(vpc.settings("south"))
    command = [sys.executable, PROGRAM, "--config", tmp_path / "aws.toml", "take", PUBLIC, "2"]
    done = subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    (associate,) = (each for each in server.requests if each["Action"] == "AssociateAddress")
    assert associate["PrivateIpAddress"] == "10.0.2.100"
    assert vpc.targets() == AT_SOUTH


def test_take_can_be_repeated_and_leave_changes_nothing(server: MockEc2, vpc: Vpc, run: Run) -> None:
    assert run("take", PUBLIC, "2") == run("take", PUBLIC, "2") == ""
    server.requests.clear()
    assert run("leave", PUBLIC) == ""
    assert server.requests == []
    assert vpc.targets() == AT_SOUTH


def test_throttling_and_other_temporary_errors_are_retried_with_backoff(
    server: MockEc2, vpc: Vpc, run: Run, pauses_s: list[float]
) -> None:
    server.scripted["AssociateAddress"] = [
        refusal(503, "RequestLimitExceeded"),
        refusal(400, "RequestLimitExceeded"),
        refusal(500, "InternalError"),
        refusal(400, "InvalidNetworkInterfaceID.NotFound"),
    ]
    assert run("take", PUBLIC, "2") == ""
    assert vpc.targets() == AT_SOUTH
    assert all(
        limit / 2 <= pause <= limit for pause, limit in zip(pauses_s, (0.2, 0.4, 0.8, 1.6), strict=True)
    )


def test_lasting_throttling_fails_before_gossipsa_kills_the_program(
    server: MockEc2, run: Run, pauses_s: list[float]
) -> None:
    server.scripted["AssociateAddress"] = [refusal(503, "RequestLimitExceeded")] * 50
    assert "AssociateAddress: Refused (RequestLimitExceeded)" in run("take", PUBLIC, "2")
    assert 6 <= sum(pauses_s) < 8


def test_missing_permission_fails_at_once_with_a_short_reason(
    server: MockEc2, vpc: Vpc, run: Run, pauses_s: list[float]
) -> None:
    text = f"You are not authorized. Encoded authorization failure message: {'x' * 900}"
    server.scripted["AssociateAddress"] = [refusal(403, "UnauthorizedOperation", text)]
    assert run("take", PUBLIC, "2") == (
        f"{PUBLIC}: {vpc.allocation}: AssociateAddress: You are not authorized (UnauthorizedOperation). "
        "Check the instance's role against aws-policy.json"
    )
    assert pauses_s == []


@pytest.mark.parametrize("action", ["DescribeAddresses", "DescribeRouteTables"])
def test_take_waits_until_its_changes_are_visible(server: MockEc2, vpc: Vpc, run: Run, action: str) -> None:
    assert vpc.targets() == AT_NORTH
    stale = server.last_answers[action]
    server.requests.clear()
    server.scripted[action] = [stale] * 3
    assert run("take", PUBLIC, "2") == ""
    assert (server.count(action), server.count("AssociateAddress")) == (4, 1)
    server.scripted[action] = [stale] * 50
    assert run("take", PUBLIC, "3") == str(aws.UNFINISHED)
    assert re.search(f"still .* {vpc.interfaces['north']}", run("finish", PUBLIC, "3"))


def test_deleted_route_table_neither_fails_nor_delays_the_move(
    server: MockEc2, vpc: Vpc, run: Run, pauses_s: list[float], capsys: pytest.CaptureFixture[str]
) -> None:
    server.client.delete_route_table(RouteTableId=vpc.tables[-1])
    assert run("check") != ""
    assert run("take", PUBLIC, "2") == str(aws.UNFINISHED)
    assert "Correct `route_tables`" in capsys.readouterr().err
    assert pauses_s == []
    assert vpc.tables[-1] in run("finish", PUBLIC, "2")
    vpc.tables.pop()
    assert vpc.targets() == ["south"] * 3
    assert run("finish", PUBLIC, "2") == ""


def test_routes_that_stayed_behind_are_reported_and_finished(server: MockEc2, vpc: Vpc, run: Run) -> None:
    server.scripted["ReplaceRoute"] = [refusal(503, "RequestLimitExceeded")] * 99
    assert run("take", PUBLIC, "2") == str(aws.UNFINISHED)
    server.scripted.clear()
    assert f"still points to {vpc.interfaces['north']}" in run("check")
    assert run("finish", PUBLIC, "2") == run("check") == ""
    assert vpc.targets() == AT_SOUTH


def test_finish_takes_nothing_from_a_later_holder(vpc: Vpc, run: Run) -> None:
    assert vpc.interfaces["north"] in run("finish", PUBLIC, "2")
    assert vpc.targets() == AT_NORTH


def test_program_names_the_interpreter_that_has_debian_s_botocore() -> None:
    """In the container image, `python3` is gossipsa's own."""
    assert PROGRAM.read_text().startswith("#!/usr/bin/python3\n")


def test_stale_read_does_not_make_take_skip_a_change(server: MockEc2, vpc: Vpc, run: Run) -> None:
    assert run("take", PUBLIC, "2") == ""
    stale = {action: [answer] for action, answer in server.last_answers.items() if "Describe" in action}
    assert run("take", PUBLIC, "3", edit=(vpc.interfaces["south"], vpc.interfaces["north"])) == ""
    server.scripted.update(stale)
    assert run("take", PUBLIC, "4") == ""
    server.scripted.clear()
    assert vpc.targets() == AT_SOUTH


def test_failed_read_does_not_undo_a_move(
    server: MockEc2, run: Run, capsys: pytest.CaptureFixture[str]
) -> None:
    server.scripted["DescribeAddresses"] = [refusal(403, "UnauthorizedOperation")]
    assert run("take", PUBLIC, "2") == ""
    assert "changed, but not confirmed" in capsys.readouterr().err


def test_unreachable_api_is_retried_and_reported(server: MockEc2, run: Run, pauses_s: list[float]) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        endpoint = f"http://127.0.0.1:{closed.getsockname()[1]}"
        assert "Could not connect" in run("take", PUBLIC, "2", edit=(server.endpoint, endpoint))
    assert pauses_s


def test_check_changes_nothing_and_names_each_mistake(server: MockEc2, vpc: Vpc, run: Run) -> None:
    assert run("check") == ""
    changes = [each for each in server.requests if not each["Action"].startswith("Describe")]
    assert [each["DryRun"] for each in changes] == ["true"] * 5
    assert "not found: route 10.98.0.0/16" in run("check", edit=("10.99.", "10.98."))
    assert "10.0.2.5 is not one of its secondary" in run("check", edit=("10.0.2.100", "10.0.2.5"))
    assert f"is {PUBLIC}. Correct `allocation`" in run("check", edit=(PUBLIC, "198.51.100.7"))
    server.client.modify_network_interface_attribute(
        NetworkInterfaceId=vpc.interfaces["south"], SourceDestCheck={"Value": True}
    )
    assert "source/destination check" in run("check")
    assert vpc.targets() == AT_NORTH


def test_policy_allows_exactly_the_actions_that_the_program_uses(server: MockEc2, run: Run) -> None:
    assert run("check") == run("take", PUBLIC, "2") == ""
    statements = json.loads(PROGRAM.with_name("aws-policy.json").read_text())["Statement"]
    allowed = {
        action: each["Resource"]
        for each in statements
        for action in re.findall(r"ec2:(\w+)", str(each["Action"]))
    }
    assert allowed.keys() == {each["Action"] for each in server.requests}
    assert all(action.startswith("Describe") or "*" not in str(arns) for action, arns in allowed.items())


def page_settings() -> dict[str, object]:
    (text,) = re.findall(
        r"^# /etc/gossipsa/aws.toml.*?\n(.*?)```", PAGE.read_text(), re.MULTILINE | re.DOTALL
    )
    return tomllib.loads(text)


@pytest.mark.parametrize(
    ("key", "value", "message"),
    [
        ("interface", "i-0aaa", "interface: expected an ID that starts with eni-, not 'i-0aaa'"),
        ("networks", ["10.99.0.1/16"], "networks: 10.99.0.1/16 has host bits set"),
        ("networks", "10.99.0.0/16", "networks: expected a list"),
        ("route_tables", [], "set both networks and route_tables"),
        ("routes", [], "routes: unknown setting; use allocation, "),
    ],
)
def test_wrong_setting_is_named(key: str, value: object, message: str) -> None:
    values = page_settings()
    values["addresses"][PUBLIC][key] = value
    with pytest.raises(aws.SettingsError, match=re.escape(message)):
        aws.parse_settings(values)


def test_route_cannot_belong_to_two_addresses() -> None:
    values = page_settings()
    values["addresses"]["198.51.100.101"] = values["addresses"][PUBLIC]
    with pytest.raises(aws.SettingsError, match="belongs to two addresses"):
        aws.parse_settings(values)


def _containers(items: st.SearchStrategy[object]) -> st.SearchStrategy[object]:
    return st.lists(items) | st.dictionaries(st.text(), items)


@settings(max_examples=40)
@given(
    st.sampled_from(["region", "endpoint", "addresses", "allocation", "networks", "route_interface"]),
    st.recursive(st.text() | st.integers(), _containers, max_leaves=4),
)
def test_any_value_is_accepted_or_refused_with_its_key(key: str, value: object) -> None:
    values = page_settings()
    (values if key in ("region", "endpoint", "addresses") else values["addresses"][PUBLIC])[key] = value
    try:
        outcome = aws.parse_settings(values).services
    except aws.SettingsError as error:
        outcome = str(error)
    assert key in outcome or PUBLIC in outcome
