"""`disconnect` ends exactly the sessions that were meant, and never claims more than it has seen."""

from types import SimpleNamespace

import pytest
import trio
import trio.testing
from msgspec.structs import replace

from gossipsa.backends.strongswan.adapter import Charon
from gossipsa.core.model.effects import RememberEnds, TerminateClient
from gossipsa.core.model.ends import EndKind, SessionEnd
from gossipsa.core.model.inputs import EndsOrdered, EndsRestored
from gossipsa.daemon.admin.request import RequestError
from gossipsa.daemon.admin.sessions import Disconnection, FoundSessions, Session
from gossipsa.daemon.features.ends.end_file import EndFile
from gossipsa.daemon.features.ends.task import EndsTask
from gossipsa.errors import IkeDaemonError

CAROL = Session(client="01" * 16, identity="carol", virtual_ips=("10.0.0.1",), gateway="b")
AGAIN = replace(CAROL, client="02" * 16)


def found(*sessions, **fields):
    whole = FoundSessions(
        sessions=sessions, aliases=(), rekeyed=(), similar=(), is_complete=True, is_truncated=False
    )
    return replace(whole, **fields)


class Mesh:
    """The daemon of gateway a. Each query gets the next of `answers`, and then the last one again."""

    name, ike, report = "a", None, staticmethod(pytest.fail)

    def __init__(self, directory, *answers):
        self.answers, self.told, self.inspection = list(answers), [], self
        self.members = [SimpleNamespace(name=name, boot="1", state="failed") for name in ("b", "observer")]
        self.configuration = lambda: SimpleNamespace(
            state_directory=directory, admin_socket=directory / "admin.sock"
        )
        self.task = EndsTask(self)

    async def ask_mesh(self, topic, subject):
        return SimpleNamespace(answers=self.answers.pop(0) if self.answers[1:] else self.answers[0])

    async def tell(self, event):
        self.told.append(event)

    def status(self):
        return self

    def serves_clients(self, name):
        return name == "b"

    def live_peers(self):
        return ["b"]

    async def disconnect(self, text="carol"):
        return await self.task.requests["disconnect"](SimpleNamespace(about=text))

    def ordered(self):
        return {
            client.hex() for each in self.told if isinstance(each, EndsOrdered) for client in each.clients
        }


async def test_late_session_and_its_alias_end_but_not_the_next_login(tmp_path, autojump_clock):
    late = {
        "b": found(CAROL, aliases=("03" * 16,), similar=("caroline",)),
        "a": found(replace(CAROL, gateway="")),
    }
    mesh = Mesh(
        tmp_path, {"b": found(is_complete=False)}, late, {"b": found(CAROL, AGAIN)}, {"b": found(AGAIN)}
    )
    assert await mesh.disconnect() == Disconnection(complete=True, ended=(CAROL,), remaining=(), unasked={})
    assert (mesh.ordered(), len(mesh.told)) == ({CAROL.client, "03" * 16}, 2)


@pytest.mark.parametrize(
    ("before", "after", "remaining"),
    [
        ({"b": found(CAROL)}, {"b": found(CAROL)}, (CAROL,)),
        ({"b": found(CAROL)}, {}, (CAROL,)),
        ({"a": found(CAROL)}, {"b": found()}, (CAROL,)),
        ({"b": found(CAROL, is_truncated=True)}, {"b": found()}, ()),
        ({"b": found(is_complete=False)}, {"b": found(is_complete=False)}, ()),
    ],
    ids=["still there", "owner falls silent", "owner was silent", "too many", "still starting"],
)
async def test_unconfirmed_end_is_incomplete(tmp_path, autojump_clock, before, after, remaining):
    result = await Mesh(tmp_path, before, after).disconnect()
    assert (result.complete, result.remaining) == (False, remaining)
    assert not set(result.ended) & set(remaining)


async def test_member_that_was_never_seen_may_have_sessions(tmp_path, autojump_clock):
    mesh = Mesh(tmp_path, {"b": found()})
    mesh.members[1].boot = ""
    assert list((await mesh.disconnect()).unasked) == ["observer"]


@pytest.mark.parametrize(
    ("text", "answer"),
    [
        (" ", found(CAROL)),
        (None, found(CAROL)),
        ("10.0.0.1", found(CAROL, replace(AGAIN, identity="dave"))),
        ("car", found(similar=("carol",))),
    ],
)
async def test_ambiguous_request_ends_nothing(tmp_path, autojump_clock, text, answer):
    mesh = Mesh(tmp_path, {"b": answer})
    with pytest.raises(RequestError):
        await mesh.disconnect(text)
    assert not mesh.told


@pytest.mark.parametrize(
    ("text", "virtual_ips", "is_followed"),
    [(CAROL.client, ("10.0.0.1",), True), ("Carol", (), True), (CAROL.client, (), False)],
)
async def test_renamed_session_ends_only_if_it_cannot_be_another(
    tmp_path, autojump_clock, nursery, *, text, virtual_ips, is_followed
):
    old, new = (replace(each, virtual_ips=virtual_ips) for each in (CAROL, AGAIN))
    back = ({"b": found(is_complete=False)}, {"b": found(new, rekeyed=(new.client,))}, {"b": found()})
    mesh = Mesh(
        tmp_path,
        {"a": found(old)},
        {},
        *back,
        {"b": found(replace(new, client="04" * 16), rekeyed=("04" * 16,))},
    )
    await mesh.task.start(nursery)
    await mesh.disconnect(text)
    await trio.sleep(10)
    assert mesh.ordered() == {old.client, *[new.client] * is_followed}


async def test_ends_are_saved_before_a_stop_and_given_to_the_next_instance(tmp_path, nursery, monkeypatch):
    monkeypatch.setattr("gossipsa.daemon.features.ends.end_file._PAUSE_S", 0)
    monkeypatch.setattr("gossipsa.daemon.features.ends.task._SAVE_S", 60)
    one, two, three = (SessionEnd(bytes([n]) * 16, EndKind.ORDERED) for n in range(3))
    (tmp_path / "ended").write_text("a torn li")
    task = Mesh(tmp_path).task
    await task.start(nursery)
    for end, replaces, stored in ((one, False, (one,)), (two, False, (one, two)), (three, True, (three,))):
        task.effects[RememberEnds](RememberEnds(ends=(end,), replaces=replaces))
        await task.finish()
        restarted = Mesh(tmp_path)
        await restarted.task.start(nursery)
        assert restarted.told == [EndsRestored(ends=stored)]
    assert (tmp_path / "ended").stat().st_mode & 0o077 == 0


async def test_charon_is_asked_for_each_termination_although_one_fails(tmp_path, nursery):
    asked = []

    class Refusing(Charon):
        def __init__(self):
            self._follower = SimpleNamespace(requests=SimpleNamespace(), deletions=SimpleNamespace())

        async def terminate(self, client):
            asked.append(client)
            raise IkeDaemonError("no such IKE_SA")

    mesh = Mesh(tmp_path)
    mesh.ike = Refusing()
    task = EndsTask(mesh)
    await task.start(nursery)
    for client in (b"1", b"2"):
        task.effects[TerminateClient](TerminateClient(client=client))
    await trio.testing.wait_all_tasks_blocked()
    assert (asked, mesh.ike.follower.requests.is_followed) == ([b"1", b"2"], True)


async def test_stop_waits_for_an_end_that_came_during_a_write(tmp_path, nursery, monkeypatch):
    monkeypatch.setattr("gossipsa.daemon.features.ends.end_file._PAUSE_S", 0.02)
    file, ends = (
        EndFile(tmp_path, report=pytest.fail),
        [SessionEnd(bytes([n]) * 16, EndKind.ORDERED) for n in range(2)],
    )
    write = file._write

    def write_first(*arguments):
        file._write = write
        trio.from_thread.run_sync(file.keep, RememberEnds(ends=(ends[1],)))
        write(*arguments)

    file._write = write_first
    file.keep(RememberEnds(ends=(ends[0],)))
    nursery.start_soon(file.run)
    with trio.fail_after(30):
        await file.saved.wait()
    assert EndFile(tmp_path, report=pytest.fail).ends == ends
