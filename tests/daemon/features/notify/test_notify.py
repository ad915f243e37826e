"""Real programs get keepalived's arguments, in order."""

import json
import os
import socket
import subprocess
import sys

import msgspec
import pytest
import trio

from gossipsa.cli.demo.mesh_files import LoopbackAddresses, write_mesh
from gossipsa.cli.demo.service_address import add_service_address
from gossipsa.daemon.config import load_configuration
from gossipsa.daemon.features.notify.checks import check_programs
from gossipsa.daemon.features.notify.programs import AddressStates, Programs
from gossipsa.errors import ConfigurationError
from tests.daemon.features.history.test_running_mesh import await_history, run
from tests.daemon.test_three_gateways import _power_up, until

ADDRESS = "192.0.2.100"
MASTER, BACKUP = AddressStates([ADDRESS], [], False), AddressStates([], [ADDRESS], False)
FAULT = AddressStates([], [ADDRESS], True)


def table(script, **keys):
    keys = {"command": ["/bin/sh", "-c", script, "sh"], **keys}
    return "\n[[notify]]\n" + "".join(f"{key} = {json.dumps(value)}\n" for key, value in keys.items())


def configured(tmp_path, *tables):
    file = tmp_path / "gossipsa.toml"
    group = f'[[addresses.group]]\naddresses = ["{ADDRESS}", "10.0.0.100"]\n'
    file.write_text(
        f'[gateway]\nlisten = "192.0.2.1"\n[ike]\naddresses = ["192.0.2.1"]\n{group}' + "".join(tables)
    )
    return load_configuration(file)


def test_each_change_runs_the_program_for_its_state_and_then_the_general_one(tmp_path, capfd):
    general = table('echo "$@"', name="$VI;1", type="GROUP", priority=0, address="10.0.0.100")
    specific = (table(f"echo {on} $#", on=on) for on in ("master", "backup", "fault", "stop"))
    configuration, programs = configured(tmp_path, general, *specific), Programs()
    for states in (BACKUP, MASTER, MASTER):
        programs.update(configuration, states)
    programs.stop(keeps_addresses=True)
    programs.update(configuration, FAULT)
    programs.stop(keeps_addresses=True)
    expected = (f"{on} 0\nGROUP $VI;1 {on.upper()} 0\n" for on in ("backup", "master", "fault", "stop"))
    assert capfd.readouterr().out == "".join(expected)


def test_program_that_hangs_or_cannot_start_does_not_stop_the_next(tmp_path, capfd):
    broken = (table("sleep 60", timeout_ms=100), table("", command=["/missing"]), table("", user="no such"))
    configuration = configured(tmp_path, *broken, table("echo $2"))
    Programs().update(configuration, MASTER)
    out, err = capfd.readouterr()
    assert (out, err.count("failed")) == (f"{ADDRESS}\n", 3)
    assert sum("would not run" in each.cause for each in check_programs(configuration)) == 2


@pytest.mark.parametrize(
    ("text", "mode", "user", "fault"),
    [
        ("#!/bin/sh\n", 0o755, "nobody", ""),
        ("#!/bin/sh\n", 0o644, "", "not executable"),
        ("#!/bin/sh\r\n", 0o755, "", "interpreter '/bin/sh\\r' is missing"),
        ("#!/bin/sh\n", 0o700, "daemon", "does not let daemon execute it"),
    ],
)
def test_program_that_cannot_start_is_a_problem(tmp_path, text, mode, user, fault):
    (program := tmp_path / "moved").write_text(text)
    program.chmod(mode)
    found = check_programs(configured(tmp_path, table("", command=[str(program)], user=user)))
    assert [(each.severity, fault in each.cause) for each in found] == [("problem", True)] * bool(fault)


async def test_check_and_status_report_a_program_while_it_cannot_start(tmp_path, capsys):
    (files,) = write_mesh(tmp_path, count=1, addresses=LoopbackAddresses(os.urandom), draw=os.urandom)
    program = tmp_path / "moved"
    files.configuration.write_text(files.configuration.read_text() + table("", command=[str(program)]))

    async def is_reported(command="status"):
        assert await run(host, command) == 0
        return f"{program} would not run" in "".join(capsys.readouterr())

    async def is_repaired():
        return not await is_reported()

    async with trio.open_nursery() as nursery:
        host = (await nursery.start(_power_up, files, nursery))[0]
        assert await is_reported("check")
        program.touch()
        await host.start()
        await until(is_reported)
        program.chmod(0o755)
        await until(is_repaired)
        nursery.cancel_scope.cancel()


@pytest.mark.skipif(os.geteuid() != 0, reason="changing the user needs root")
def test_program_runs_as_its_user_without_the_groups_of_root(tmp_path, capfd):
    Programs().update(configured(tmp_path, table("id -un; id -Gn", user="nobody", group="daemon")), MASTER)
    assert capfd.readouterr().out == "nobody\ndaemon\n"


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ('[notify]\ncommand = ["/bin/true"]', "double brackets"),
        (table("", command=["true"]), "absolute path"),
        (table("", on="up"), "master, backup"),
        (table("", address=f"{ADDRESS}/24"), "without a prefix"),
        (table("", usr="nobody"), "user"),
    ],
)
def test_mistake_is_explained(tmp_path, text, advice):
    with pytest.raises(ConfigurationError, match=advice):
        configured(tmp_path, text)


@pytest.fixture
def systemd(tmp_path, monkeypatch):
    """A directory whose files are the answers of `systemctl`, by command."""
    program = tmp_path / "systemctl"
    program.write_text(f"#!/bin/sh\ncat {tmp_path}/$1\n")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    return tmp_path


@pytest.mark.parametrize(
    ("states", "system", "job", "expected"),
    [
        (MASTER, "running", "restart", ""),
        (MASTER, "degraded", "stop", ""),
        (MASTER, "stopping", "stop", "STOP\n"),
        (BACKUP, "running", "restart", ""),
        (BACKUP, "running", "stop", "STOP\n"),
    ],
)
def test_the_end_of_both_units_is_a_stop_only_if_the_gateway_stops(systemd, states, system, job, expected):
    (systemd / "is-system-running").write_text(f"{system}\n")
    (systemd / "list-jobs").write_text(f"7 gossipsa.service {job} waiting\n")
    configuration = configured(systemd, '[admin]\nsocket = "admin"', table("echo $3"))
    command = [sys.executable, "-m", "gossipsa", "notify", "--config", configuration.file]
    with (
        socket.create_server(str(configuration.admin_socket), family=socket.AF_UNIX) as daemon,
        subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as runner,
    ):
        try:
            daemon.settimeout(60)
            with daemon.accept()[0] as stream:
                stream.sendall(msgspec.json.encode(states) + b"\n")
                assert runner.stdout.readline()
            # Its next attempt shows that it has noticed the end of the daemon.
            daemon.accept()[0].close()
        finally:
            runner.terminate()
        assert runner.stdout.read() == expected


@pytest.mark.long
@pytest.mark.usefixtures("systemd")
async def test_moves_do_not_wait_for_a_program_and_none_is_missed(tmp_path):
    addresses = LoopbackAddresses(os.urandom)
    files = write_mesh(tmp_path, count=2, addresses=addresses, draw=os.urandom)
    address = str(add_service_address(files, addresses).address)
    log, gate, file = trio.Path(tmp_path / "states"), tmp_path / "gate", files[1].configuration
    file.write_text(file.read_text() + table(f"echo $3 >> {log}; until [ -e {gate} ]; do sleep 0.1; done"))

    async def move(host):
        async def can_move():
            known = (await host.ask({"op": "summary"}))["addresses"]
            return any(each["state"] == "held" and each["takers"] for each in known)

        await until(can_move)
        await host.ask({"op": "address", "address": address, "action": "move"})

    async with trio.open_nursery() as nursery:
        hosts = [(await nursery.start(_power_up, each, nursery))[0] for each in files]
        for host in hosts:
            await host.start()
        command = [sys.executable, "-m", "gossipsa", "notify", "--config", file]
        runner = await nursery.start(trio.run_process, command)
        await until(log.exists, within_s=60)
        for host in hosts * 2:
            await move(host)
        await await_history(hosts[0], *[("moved by the operator", 0, 0)] * 4)
        await hosts[1].stop()
        await trio.sleep(1)
        gate.touch()
        runner.terminate()
        await runner.wait()
        nursery.cancel_scope.cancel()
    assert (await log.read_text()).split() == ["BACKUP", *["MASTER", "BACKUP"] * 2, "STOP"]
