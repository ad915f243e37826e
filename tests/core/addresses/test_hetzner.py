"""The example for a cloud, against a small stand-in for its API on loopback."""

import socket
import subprocess
import sys

import pytest

from tests.core.addresses.cloud import PROGRAM, TOKEN, Cloud

HERE, ELSEWHERE = 42, 41


@pytest.fixture
def cloud():
    floating_ips = {"198.51.100.1": None, "2001:db8:1::/64": ELSEWHERE}
    found = Cloud(socket.create_server(("127.0.0.1", 0)), floating_ips)
    yield found
    found.close()


@pytest.fixture
def run(cloud, tmp_path):
    def run(*words, token=TOKEN, seconds=5):
        (tmp_path / "token").write_text(f"{token}\n")
        options = ["--endpoint", cloud.endpoint, "--server", str(HERE), "--seconds", str(seconds)]
        command = [sys.executable, str(PROGRAM), *options, "--token-file", str(tmp_path / "token"), *words]
        return subprocess.run(command, capture_output=True, text=True, check=False, timeout=20)

    return run


@pytest.mark.parametrize(("address", "number"), [("198.51.100.1", 0), ("2001:db8:1::1", 1)])
def test_an_address_is_assigned_once_its_action_has_ended(cloud, run, address, number):
    done = run("take", address, "3")
    assert (done.returncode, done.stderr) == (0, "")
    assert cloud.floating_ips[number]["server"] == HERE
    assert cloud.asked[-1] == "GET /actions/7"
    assert run("take", address, "3").returncode == 0
    assert cloud.asked[-1] == "GET /floating_ips", "it is here: nothing to do"


def test_what_is_passing_is_tried_again(cloud, run):
    cloud.refusals = [(429, "rate_limit_exceeded"), (423, "locked"), (502, "bad_gateway")]
    assert run("take", "198.51.100.1", "3").returncode == 0
    assert cloud.floating_ips[0]["server"] == HERE


@pytest.mark.parametrize(
    ("words", "settings", "reason"),
    [
        (("take", "198.51.100.9", "3"), {}, "no Floating IP 198.51.100.9 (not_found)"),
        (("take", "198.51.100.1", "3"), {"token": "wrong"}, "unauthorized"),
    ],
)
def test_what_stays_refused_ends_at_once_with_the_reason(run, words, settings, reason):
    done = run(*words, **settings)
    assert done.returncode == 1
    assert reason in done.stderr
    assert "wrong" not in done.stderr


def test_it_gives_up_when_the_time_is_over(cloud, run):
    cloud.refusals = [(423, "locked")] * 99
    done = run("take", "198.51.100.1", "3", seconds=0.6)
    assert done.returncode == 1
    assert "locked" in done.stderr


def test_nothing_is_to_be_done_to_leave_an_address(cloud, run):
    assert run("leave", "198.51.100.1").returncode == 0
    assert cloud.asked == []
