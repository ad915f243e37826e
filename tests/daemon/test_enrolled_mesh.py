"""Daemons on loopback whose identities come from enrolment keys."""

import os
import time
from functools import partial

import trio

from gossipsa.cli.demo.mesh_files import LoopbackAddresses, write_mesh
from gossipsa.daemon.state.state_files import read_renewed
from gossipsa.key_files import identity_text, read_gateway_keys, trust_list_text
from gossipsa.wire.authority import issue
from gossipsa.wire.codec import encode
from gossipsa.wire.enrolment_key import enrol, make_enrolment_key
from gossipsa.wire.identity import make_request
from tests.authorities import AUTHORITY, DAY_S, TRUST
from tests.daemon.test_three_gateways import _power_up, until


def mesh(directory, count):
    files = write_mesh(directory, count=count, addresses=LoopbackAddresses(os.urandom), draw=os.urandom)
    (directory / "trust").write_bytes(trust_list_text(encode(TRUST)))
    return files


def enrolment_key():
    now_s = int(time.time())
    limits = {"issued_s": now_s, "closes_s": now_s + 60, "not_after_s": now_s + 99 * DAY_S, "gateways_max": 4}
    return make_enrolment_key(
        TRUST, AUTHORITY, seed=os.urandom(32), serial=os.urandom(8), names=["*"], **limits
    )


def install(files, key=None, *, name=None):
    """Give a gateway an identity from an enrolment key, or else from the authority. Returns it as text."""
    keys = read_gateway_keys(files.configuration.with_suffix(".key"))
    labels = {"name": name or files.name, "site": "", "zone": ""}
    if key is None:
        now_s = int(time.time())
        validity = {"not_before_s": now_s, "not_after_s": now_s + 99 * DAY_S}
        identity = issue(TRUST, AUTHORITY, make_request(keys), serial=os.urandom(8), **labels, **validity)
    else:
        identity = enrol(key, keys, now_s=key.grant.delegation.issued_s, **labels)
    files.configuration.with_suffix(".identity").write_bytes(identity_text(encode(identity)))
    return identity_text(encode(identity)).decode()


async def sees(host, *others):
    alive = {name for name, state in (await host.members()).items() if state == "alive"}
    return alive == {other.files.name for other in others}


async def test_expired_key_keeps_its_gateways_and_admits_no_more(tmp_path, monkeypatch):
    files, key = mesh(tmp_path, 4), enrolment_key()
    for each in files:
        install(each, key)
        text = each.configuration.read_text()
        seeds = next(line for line in text.splitlines() if line.startswith("seeds"))
        each.configuration.write_text(text.replace(seeds, f'seeds = ["{files[0].mesh}"]'))
    install(files[2])

    async def has_stored(host, count):
        return len(read_renewed(host.files.configuration.with_suffix(".state"))) == count

    async def has_logged(host, text):
        return text in host.events.getvalue()

    async with trio.open_nursery() as nursery:
        seed, member, newcomer, thief = [(await nursery.start(_power_up, each, nursery))[0] for each in files]
        await seed.start()
        await member.start()
        await until(partial(has_stored, seed, 2))
        await until(partial(has_stored, member, 2))
        await until(partial(has_logged, seed, "gateway-enrolled"))
        await member.stop()
        await seed.stop()

        now = time.time
        monkeypatch.setattr(time, "time", lambda: now() + 2 * DAY_S)
        for host in (seed, member, newcomer, thief):
            await host.start()
        await until(partial(has_logged, seed, "enrolment key expired"))
        await until(partial(sees, newcomer, seed, member))
        await until(partial(sees, seed, member, newcomer))
        assert thief.files.name not in await member.members()
        nursery.cancel_scope.cancel()
