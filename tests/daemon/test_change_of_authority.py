"""One authority gives way to another while two daemons run, by the commands that an operator types."""

import os
import time
from pathlib import Path

import pytest
import trio

from gossipsa.cli.authority.authority_key_file import write_authority_key
from gossipsa.cli.commands import EXIT_FAILED, main
from gossipsa.cli.demo.mesh_files import LoopbackAddresses, write_mesh
from gossipsa.key_files import read_trust_list
from gossipsa.wire.signing import SigningKey
from gossipsa.wire.text_form import TextKind, to_text
from tests.daemon.test_three_gateways import Host, _power_up, until


class Operator:
    """Types commands, and reads what they print."""

    def __init__(self, capsys: pytest.CaptureFixture[str]) -> None:
        self._capsys = capsys

    async def type(self, *arguments: str | Path) -> tuple[int, str, str]:
        status = await trio.to_thread.run_sync(main, tuple(map(str, arguments)))
        said = self._capsys.readouterr()
        return status, said.out, said.err


async def _agree(hosts: list[Host], *, version: int) -> bool:
    """Both are alive to each other, and go by this trust list."""
    answers = [await host.ask({"op": "status"}) for host in hosts]
    return all(
        answer["identity"]["trust_version"] == version
        and [member["state"] for member in answer["members"]] == ["alive"]
        for answer in answers
    )


async def test_mesh_outlives_its_authority(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    drawn: list[bytes] = []

    def draw(size: int) -> bytes:
        drawn.append(os.urandom(size))
        return drawn[-1]

    files = write_mesh(tmp_path, count=2, addresses=LoopbackAddresses(os.urandom), draw=draw)
    trust, old_key, new_key = tmp_path / "trust", tmp_path / "old.key", tmp_path / "new.key"
    old = SigningKey.from_seed(drawn[0])
    assert read_trust_list(trust).authorities == (old.public,)
    write_authority_key(old_key, drawn[0], passphrase=None, salt=bytes(16))
    issued_s = int(time.time())
    operator = Operator(capsys)
    list_file = tmp_path / "list"
    list_file.write_bytes(trust.read_bytes())
    hand = ("trust", list_file, "--config", files[0].configuration)
    names = [each.name for each in files]
    nobody = "It expels no current member.\n"

    async with trio.open_nursery() as nursery:
        hosts = [(await nursery.start(_power_up, each, nursery))[0] for each in files]
        for host in hosts:
            await host.start()
        await until(lambda: _agree(hosts, version=1))

        rotate = ("authority", "rotate", "--trust", list_file)
        successor = ("--key", old_key, "--successor", new_key, "--no-successor-passphrase")
        assert (await operator.type(*rotate, *successor))[0] == 0
        status, printed, _ = await operator.type(*hand)
        assert status == 0
        assert (
            printed == f"Installed trust list version 2 (was 1) on {names[0]}, which passes it on.\n{nobody}"
        )
        await until(lambda: _agree(hosts, version=2))

        retire = ("--key", new_key, "--retire", to_text(TextKind.AUTHORITY, old.public))
        assert (await operator.type(*rotate, *retire))[0] == 0
        status, _, complaint = await operator.type(*hand)
        assert status == EXIT_FAILED
        assert f"would expel 2 of 2 gateways ({', '.join(names)})" in complaint
        _, printed, _ = await operator.type(*hand, "--dry-run", "--force")
        assert f"It would expel {', '.join(names)}" in printed
        assert await _agree(hosts, version=2)

        # Of two identities of one second the first one counts.
        await until(lambda: _is_after(issued_s + 1))
        for host in hosts:
            key, identity = (host.files.configuration.with_suffix(end) for end in (".key", ".identity"))
            _, request, _ = await operator.type("request", "--key", key)
            issue = ("authority", "issue", "--trust", list_file, "--key", new_key, "--name", host.files.name)
            assert (await operator.type(*issue, "--request", request, "--out", identity))[0] == 0
            await host.stop()
            await host.start()
            await until(lambda: _agree(hosts, version=2))
        status, printed, complaint = await operator.type(*hand)
        assert (status, complaint) == (0, "")
        assert printed.endswith(nobody)
        await until(lambda: _agree(hosts, version=3))
        nursery.cancel_scope.cancel()


async def _is_after(unix_s: int) -> bool:
    await trio.lowlevel.checkpoint()
    return time.time() >= unix_s
