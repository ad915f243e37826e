"""`gossipsa doctor`, as an operator types it."""

import json
import os
from pathlib import Path

import msgspec
import pytest
import trio
from msgspec.structs import replace

from gossipsa.cli.commands import EXIT_FAILED, main
from gossipsa.cli.common import asking
from gossipsa.cli.demo.mesh_authority import MeshAuthority
from gossipsa.cli.demo.mesh_files import LoopbackAddresses, write_mesh
from gossipsa.cli.inspect import doctor
from gossipsa.daemon.doctor.examiner import Examiner
from gossipsa.daemon.health.summary import assess
from gossipsa.status import DrillResult, GatewayStatus
from tests.daemon.doctor.test_mesh_diagnosis import STATUS, diagnosed
from tests.daemon.test_three_gateways import _power_up, until


def test_each_problem_comes_with_its_remedy_and_fails_the_command(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (files,) = write_mesh(tmp_path, count=1, addresses=LoopbackAddresses(os.urandom), draw=os.urandom)
    assert main(["doctor", "--all", "--config", str(files.configuration)]) == EXIT_FAILED
    said = capsys.readouterr()
    lines = said.out.splitlines()
    problem = next(
        index
        for index, line in enumerate(lines)
        if line.startswith("CRITICAL [mesh]: the daemon is not running")
    )
    assert lines[problem + 1].startswith("    Start it")
    assert lines[0].startswith("Critical: ")
    assert "on this gateway: configuration, identity" in lines
    assert any(line.startswith("charon, connections, ") for line in lines)

    assert main(["doctor", "--config", str(files.configuration), "--json"]) == EXIT_FAILED
    answer = json.loads(capsys.readouterr().out)
    assert {"check", "severity", "gateway", "cause", "remedy", "code", "about"} == answer["findings"][
        0
    ].keys()


def test_broken_configuration_is_a_finding(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "gossipsa.toml"
    file.write_text("[gateway\n")
    assert main(["doctor", "--config", str(file)]) == EXIT_FAILED
    assert capsys.readouterr().out.splitlines()[2].startswith(f"CRITICAL [configuration]: {file}: ")


async def test_doctor_compares_the_gateways_of_a_mesh(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    authority = MeshAuthority("demo", os.urandom, days=365)
    addresses = LoopbackAddresses(os.urandom)
    files = write_mesh(tmp_path, count=2, addresses=addresses, draw=os.urandom, authority=authority)
    async with trio.open_nursery() as nursery:
        hosts = [(await nursery.start(_power_up, each, nursery))[0] for each in files]
        for host in hosts:
            await host.start()

        async def know_each_other() -> bool:
            return all([list((await host.members()).values()) == ["alive"] for host in hosts])

        async def are_healthy() -> bool:
            answers = [await host.ask({"op": "status"}) for host in hosts]
            return all(assess(msgspec.convert(each, GatewayStatus)).state == "healthy" for each in answers)

        await until(know_each_other)
        await until(are_healthy)
        command = ("doctor", "--json", "--config", str(files[0].configuration))
        status = await trio.to_thread.run_sync(main, command)
        nursery.cancel_scope.cancel()
    diagnosis = json.loads(capsys.readouterr().out)
    assert diagnosis["compared"] == [each.name for each in files]
    assert "mesh" in diagnosis["healthy"]
    assert not {"kernel", "charon"} & {*diagnosis["healthy"], *diagnosis["healthy_here"]}
    assert (status, diagnosis["health"]["state"]) == (0, "healthy")


@pytest.mark.parametrize(("outcome", "exit_status"), [("works", 0), ("failed", EXIT_FAILED)])
def test_after_a_start_the_first_drill_decides(outcome, exit_status, monkeypatch):
    pending = DrillResult(owner="a", standby="b", code="pending")
    drills = [pending, pending, replace(pending, code="", outcome=outcome)]

    def status():
        return replace(STATUS, drills=(drills[0],))

    assert diagnosed(status=status()).health.state == "degraded"
    monkeypatch.setattr(doctor, "_diagnose", lambda _: diagnosed(status=status()))
    monkeypatch.setattr(doctor, "ask", lambda *_: {"answers": {"a": msgspec.to_builtins(status())}})
    monkeypatch.setattr(doctor.time, "sleep", lambda _: drills.pop(0))
    assert main(["doctor"]) == exit_status


async def test_findings_are_printed_if_the_daemon_does_not_finish_its_checks(tmp_path, capsys, monkeypatch):
    async def hang(_):
        await trio.sleep_forever()

    monkeypatch.setattr(Examiner, "examine", hang)
    monkeypatch.setattr(asking, "_EXAMINATION_S", 0.2)
    (files,) = write_mesh(tmp_path, count=1, addresses=LoopbackAddresses(os.urandom), draw=os.urandom)
    async with trio.open_nursery() as nursery:
        host, _ = await nursery.start(_power_up, files, nursery)
        await host.start()
        command = ("doctor", "--all", "--config", str(files.configuration))
        status = await trio.to_thread.run_sync(main, command)
        nursery.cancel_scope.cancel()
    printed = capsys.readouterr().out
    assert status == EXIT_FAILED
    assert "CRITICAL [mesh]: the daemon is running, but did not answer" in printed
    assert "on this gateway: configuration, identity" in printed
