"""`gossipsa disconnect` on three daemons, and the file of ended sessions."""

import os
import threading
from types import SimpleNamespace

import trio
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from gossipsa.cli.commands import main
from gossipsa.cli.demo.client_states import invent_client
from gossipsa.core.model.effects import RememberEnds
from gossipsa.core.model.end_table import ENDS_MAX, EndTable
from gossipsa.core.model.ends import EndKind, SessionEnd
from gossipsa.daemon.admin.sessions import FoundSessions, Session
from gossipsa.daemon.features.ends.disconnect import follow_up
from gossipsa.daemon.features.ends.end_file import EndFile
from gossipsa.identifiers import Endpoint
from gossipsa.ipsec.security_association import Identity
from tests.daemon.test_three_gateways import CLIENTS, running_mesh, until


async def disconnect(host, user, capsys):
    status = await trio.to_thread.run_sync(
        main, ["disconnect", user, "--config", str(host.files.configuration)]
    )
    return status, "".join(capsys.readouterr())


async def connect(host, index, *, ike, eap):
    where = Endpoint(host.files.ike.address, 20_000 + index)
    client, state = invent_client(index=index, client=where, gateway=host.files.ike, draw=os.urandom)
    names = {"remote_identity": Identity(type=2, data=ike), "remote_eap_identity": Identity(type=2, data=eap)}
    await host.offer(client, replace(state, ike_sas=(replace(state.ike_sa, **names),)))
    return client.hex()


async def test_disconnect_ends_exactly_one_users_sessions(tmp_path, capsys):
    async with running_mesh(tmp_path) as mesh:
        first, second, third = mesh.hosts
        await connect(first, 10, ike=b"laptop", eap=b"carol")
        await connect(second, 11, ike=b"phone", eap=b"carol")
        impostor = await connect(first, 12, ike=b"carol", eap=b"10.77.0.1")
        for user, wanted, said in [
            ("10.77.0.1", 1, "matches different users"),
            ("client-0001", 1, "'client-0001.demo'"),
            (" ", 1, "name an identity"),
            ("dave", 0, "No session of dave"),
            ("Carol", 0, "The account still exists"),
            ("10.77.0.2", 0, "Ended: client-0001.demo, 10.77.0.2"),
            (mesh.clients[2].client.hex()[:9], 0, "Ended: client-0002.demo"),
        ]:
            status, text = await disconnect(third, user, capsys)
            assert (status, said in text) == (wanted, True), text
        kept = {impostor, *(each.client.hex() for each in (mesh.clients[0], *mesh.clients[3:]))}
        assert [set(await host.roles()) for host in mesh.hosts] == [kept] * 3


async def test_disconnect_fails_while_the_owners_gossipsa_is_down(tmp_path, capsys):
    async with running_mesh(tmp_path) as mesh:
        owner, standby, _ = mesh.hosts
        await owner.kill()
        status, text = await disconnect(standby, "client-0000.demo", capsys)
        assert status == 1
        assert f"may still be served by {owner.files.name}" in text
        await owner.start()

        async def has_the_others():
            return len(await owner.roles()) == CLIENTS - 1

        await until(has_the_others)


async def test_follow_up_ends_a_rekeyed_session_but_no_new_one(autojump_clock):
    def session(number, address):
        return Session(client=f"{number:032x}", identity="carol", virtual_ips=(address,), gateway="alpha")

    rekeyed, new, other_device = session(2, "10.0.0.1"), session(3, "10.0.0.1"), session(4, "10.0.0.2")
    served, back_s = [rekeyed, new, other_device], trio.current_time() + 900

    reports = []

    async def ask_mesh(topic, subject):
        if not reports:
            raise ValueError("the first query fails")
        found = FoundSessions(
            sessions=tuple(served),
            aliases=(),
            rekeyed=(rekeyed.client, other_device.client),
            similar=(),
            is_complete=True,
            is_truncated=False,
        )
        return SimpleNamespace(answers={"alpha": found} if live_peers() else {})

    async def tell(order):
        served[:] = [each for each in served if bytes.fromhex(each.client) not in order.clients]

    def live_peers():
        return ["alpha"] if trio.current_time() > back_s else []

    daemon = SimpleNamespace(ask_mesh=ask_mesh, tell=tell, inspection=SimpleNamespace(live_peers=live_peers))
    daemon.report = reports.append
    await follow_up(daemon, "alpha", [session(1, "10.0.0.1")])
    assert served == [new, other_device]


def end(number, kind=EndKind.ORDERED):
    return SessionEnd(client=number.to_bytes(16), kind=kind)


async def test_file_survives_a_torn_line_and_a_failed_write(tmp_path, autojump_clock, nursery):
    reports = []
    file = EndFile(tmp_path / "state", report=reports.append)
    nursery.start_soon(file.run)
    file.keep(RememberEnds(ends=(end(1),)))
    while not reports:  # noqa: ASYNC110
        await trio.sleep(1)
    (tmp_path / "state").mkdir()
    await file.saved.wait()
    file.keep(RememberEnds(ends=(end(2), end(3))))
    await file.saved.wait()
    path = tmp_path / "state/ended"
    path.write_bytes(path.read_bytes()[:-5])
    assert EndFile(path.parent, report=print).ends == [end(1), end(2)]


async def test_hung_disk_delays_no_stop(tmp_path, monkeypatch):
    recovered = threading.Event()
    monkeypatch.setattr(os, "fsync", lambda _: recovered.wait())
    file = EndFile(tmp_path, report=print)
    file.keep(RememberEnds(ends=(end(1),)))
    with trio.move_on_after(0.2):
        await file.run()
    assert not file.saved.is_set()
    recovered.set()


@given(st.lists(st.binary(max_size=40).map(lambda data: data.hex().encode()) | st.binary(max_size=9)))
def test_any_file_can_be_opened(tmp_path_factory, lines):
    directory = tmp_path_factory.getbasetemp()
    (directory / "ended").write_bytes(b"\n".join(lines))
    assert all(isinstance(each, SessionEnd) for each in EndFile(directory, report=print).ends)


def test_churn_displaces_no_order_and_the_stored_list_is_bounded():
    table, stored = EndTable(), []
    table.add(end(0))
    for number in range(1, 3 * ENDS_MAX):
        table.add(end(number, EndKind.CLOSED))
        effect = table.take_unsaved()
        stored[0 if effect.replaces else len(stored) :] = effect.ends
        assert len(stored) <= 2 * ENDS_MAX + 1
    assert end(0) in stored
