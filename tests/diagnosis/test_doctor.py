"""`gossipsa doctor`, as an operator types it."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest
import trio

from examples.demo.mesh_files import LoopbackAddresses, write_mesh
from gossipsa.cli.commands import EXIT_FAILED, main
from tests.daemon.test_three_gateways import _power_up, until


def test_each_problem_comes_with_its_remedy_and_fails_the_command(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (files,) = write_mesh(tmp_path, count=1, addresses=LoopbackAddresses(os.urandom), draw=os.urandom)
    assert main(["doctor", "--config", str(files.configuration)]) == EXIT_FAILED
    said = capsys.readouterr()
    lines = said.out.splitlines()
    problem = next(
        index for index, line in enumerate(lines) if line.startswith("PROBLEM: mesh: gossipsa does not run")
    )
    assert lines[problem + 1].startswith("    run `systemctl start gossipsa`")
    assert lines[-1] == "nothing wrong with: configuration, identity"
    assert any(line.startswith("not checked: charon, connections, ") for line in lines)

    assert main(["doctor", "--config", str(files.configuration), "--json"]) == EXIT_FAILED
    answer = json.loads(capsys.readouterr().out)
    assert {"check", "severity", "gateway", "cause", "remedy"} == answer["findings"][0].keys()


def test_broken_configuration_is_a_finding(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "gossipsa.toml"
    file.write_text("[gateway\n")
    assert main(["doctor", "--config", str(file)]) == EXIT_FAILED
    assert capsys.readouterr().out.startswith(f"PROBLEM: configuration: {file}: ")


async def test_doctor_compares_the_gateways_of_a_mesh(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    files = write_mesh(tmp_path, count=2, addresses=LoopbackAddresses(os.urandom), draw=os.urandom)
    async with trio.open_nursery() as nursery:
        hosts = [(await nursery.start(_power_up, each, nursery))[0] for each in files]
        for host in hosts:
            await host.start()

        async def know_each_other() -> bool:
            return all([list((await host.members()).values()) == ["alive"] for host in hosts])

        await until(know_each_other)
        command = ("doctor", "--json", "--config", str(files[0].configuration))
        status = await trio.to_thread.run_sync(main, command)
        nursery.cancel_scope.cancel()
    diagnosis = json.loads(capsys.readouterr().out)
    assert diagnosis["compared"] == [each.name for each in files]
    assert "mesh" in diagnosis["healthy"]
    assert not {"kernel", "charon"} & {*diagnosis["healthy"], *diagnosis["healthy_here"]}
    assert status == 0
    assert any("authority end-upgrade" in each["remedy"] for each in diagnosis["findings"])
