"""Identities are renewed while three daemons run, by the two commands that an operator types."""

import base64
import os
import time
from pathlib import Path

import pytest
import trio

from gossipsa.cli.authority.authority_key_file import write_authority_key
from gossipsa.cli.commands import main
from gossipsa.cli.demo.mesh_files import LoopbackAddresses, write_mesh
from gossipsa.key_files import (
    identity_text,
    read_gateway_keys,
    read_identities,
    read_identity,
    read_trust_list,
)
from gossipsa.wire.authority import issue, revoke
from gossipsa.wire.codec import encode
from gossipsa.wire.identity import SERIAL_BYTES, make_request
from gossipsa.wire.signing import SigningKey
from tests.daemon.process import test_process
from tests.daemon.test_three_gateways import Host, _power_up, until


async def _type(*arguments: str | Path) -> int:
    return await trio.to_thread.run_sync(main, tuple(map(str, arguments)))


async def _serials(host: Host) -> dict[str, str]:
    """Whose identity has which serial, as one gateway sees it."""
    status = await host.ask({"op": "status"})
    return {each["name"]: each["serial"] for each in status["members"] if each["state"] == "alive"} | {
        status["name"]: status["identity"]["serial"]
    }


async def test_one_command_renews_a_whole_mesh_without_a_restart(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    drawn: list[bytes] = []

    def draw(size: int) -> bytes:
        drawn.append(os.urandom(size))
        return drawn[-1]

    files = write_mesh(tmp_path, count=3, addresses=LoopbackAddresses(os.urandom), draw=draw)
    write_authority_key(tmp_path / "authority.key", drawn[0], passphrase=None, salt=bytes(16))
    identities = [each.configuration.with_suffix(".identity") for each in files]
    former = {
        each.name: read_identity(file).serial.hex() for each, file in zip(files, identities, strict=True)
    }
    authority = ("--trust", tmp_path / "trust", "--key", tmp_path / "authority.key")

    async with trio.open_nursery() as nursery:
        hosts = [(await nursery.start(_power_up, each, nursery))[0] for each in files]
        for host in hosts[:2]:
            await host.start()

        async def agree(serials: dict[str, str], *, on: list[Host]) -> bool:
            return all([await _serials(host) == serials for host in on])

        await until(lambda: agree({name: former[name] for name in list(former)[:2]}, on=hosts[:2]))
        out = tmp_path / "renewed"
        renew = ("authority", "renew", *authority, "--days", "400", "--out", out, "--identity", *identities)
        assert await _type(*renew) == 0
        later = {each.name: each.serial.hex() for each in read_identities(out)}
        assert later.keys() == former.keys()
        assert set(later.values()).isdisjoint(former.values())
        assert await _type("renew", out, "--config", files[0].configuration) == 0
        await until(lambda: agree({name: later[name] for name in list(later)[:2]}, on=hosts[:2]))
        status = await hosts[1].ask({"op": "status"})
        assert status["identity"]["ends_s"] > time.time() + 399 * 86_400
        assert "gateway-restarted" not in status["counts"]

        # Who was away hears of its own from the others, also from one that was restarted meanwhile.
        await hosts[0].stop()
        await hosts[1].stop()
        await hosts[1].start()
        await hosts[2].start()
        await until(lambda: agree({name: later[name] for name in list(later)[1:]}, on=hosts[1:]), within_s=40)
        nursery.cancel_scope.cancel()


async def test_mesh_whose_identities_have_ended_comes_together_again(tmp_path: Path) -> None:
    drawn: list[bytes] = []

    def draw(size: int) -> bytes:
        drawn.append(os.urandom(size))
        return drawn[-1]

    files = write_mesh(tmp_path, count=2, addresses=LoopbackAddresses(os.urandom), draw=draw)
    write_authority_key(tmp_path / "authority.key", drawn[0], passphrase=None, salt=bytes(16))
    trust, ends_s = read_trust_list(tmp_path / "trust"), int(time.time()) + 2
    for each in files:
        identity = issue(
            trust,
            SigningKey.from_seed(drawn[0]),
            make_request(read_gateway_keys(each.configuration.with_suffix(".key"))),
            name=each.name,
            site="",
            zone="",
            serial=os.urandom(SERIAL_BYTES),
            not_before_s=ends_s - 100,
            not_after_s=ends_s,
        )
        each.configuration.with_suffix(".identity").write_bytes(identity_text(encode(identity)))

    async with trio.open_nursery() as nursery:
        hosts = [(await nursery.start(_power_up, each, nursery))[0] for each in files]
        for host in hosts:
            await host.start()

        async def live(count: int) -> bool:
            return all([list((await host.members()).values()).count("alive") == count for host in hosts])

        await until(lambda: live(1))
        await trio.sleep(max(0, ends_s + 2.5 - time.time()))
        # Validity is looked at once a minute, and with each trust list.
        newer = revoke(trust, SigningKey.from_seed(drawn[0]), names=("nobody",), now_s=ends_s)
        for host in hosts:
            await host.ask({"op": "trust", "trust": base64.b64encode(encode(newer)).decode()})
        await until(lambda: live(0))
        identities = [each.configuration.with_suffix(".identity") for each in files]
        out = tmp_path / "renewed"
        authority = ("--trust", tmp_path / "trust", "--key", tmp_path / "authority.key")
        assert await _type("authority", "renew", *authority, "--out", out, "--identity", *identities) == 0
        assert await _type("renew", out, "--config", files[0].configuration) == 0
        await until(lambda: live(1))
        nursery.cancel_scope.cancel()


def test_identity_that_is_put_in_place_by_hand_is_taken_up_on_a_hangup(tmp_path: Path) -> None:
    drawn: list[bytes] = []

    def draw(size: int) -> bytes:
        drawn.append(os.urandom(size))
        return drawn[-1]

    (files,) = write_mesh(tmp_path, count=1, addresses=LoopbackAddresses(os.urandom), draw=draw)
    write_authority_key(tmp_path / "authority.key", drawn[0], passphrase=None, salt=bytes(16))
    authority = ("--trust", str(tmp_path / "trust"), "--key", str(tmp_path / "authority.key"))
    identity = files.configuration.with_suffix(".identity")
    supervisor = test_process.Supervisor(tmp_path / "notify")
    with test_process.running(files, supervisor) as daemon:
        renew = ("authority", "renew", *authority, "--identity", str(identity), "--out", str(identity))
        assert main(renew) == 0
        test_process.reload(daemon, supervisor)
        test_process.until(lambda: "event=identity-renewed" in files.log.read_text())
    assert 'event=reloaded detail="a renewed mesh identity"' in files.log.read_text()
