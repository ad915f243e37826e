"""The output of `gossipsa rehearse`. tests/daemon/admin runs the command against a mesh."""

import json

import msgspec

from gossipsa.cli.commands import main
from gossipsa.cli.inspect import rehearse
from gossipsa.status import Rehearsal
from tests.cli.small_gateway import STATUS


def test_only_a_standby_that_says_so_is_shown_as_armed(monkeypatch, capsys):
    answers = {
        "rehearse": Rehearsal(gateway="a", by="a", clients=60, carried={"b": 50, "c": 10}, left={}),
        "members": {
            "answers": {"b": msgspec.structs.replace(STATUS, name="b", armed={"a": 40, "c": 7})},
            "silent": ["c"],
        },
    }
    monkeypatch.setattr(rehearse, "ask", lambda _, op: msgspec.to_builtins(answers[op]))
    assert main(["rehearse"]) == 0
    assert "CLIENTS ARMED b 50 40 c 10 -" in " ".join(capsys.readouterr().out.split())
    assert main(["rehearse", "--json"]) == 0
    assert json.loads(capsys.readouterr().out)["armed"] == {"b": 40}


def test_the_loss_of_the_site_is_rehearsed_too(monkeypatch, capsys):
    rehearsal = Rehearsal(
        gateway="a", by="a", clients=6, carried={"b": 6}, left={}, site="ams", lost_with_site=2
    )
    answers = {"rehearse": rehearsal, "members": {"answers": {}, "silent": []}}
    monkeypatch.setattr(rehearse, "ask", lambda _, op: msgspec.to_builtins(answers[op]))
    main(["rehearse"])
    assert "site ams failed, 4 would fail over and 2 would have to reconnect" in capsys.readouterr().out


def test_a_standby_without_clients_points_to_their_owner(monkeypatch, capsys):
    statuses = {"a": STATUS, "b": msgspec.structs.replace(STATUS, name="b", copies={}, clients=())}
    answers = {
        "rehearse": Rehearsal(gateway="b", by="b", clients=0, carried={}, left={}),
        "members": {"answers": statuses},
    }
    monkeypatch.setattr(rehearse, "ask", lambda _, op: msgspec.to_builtins(answers[op]))
    assert main(["rehearse"]) == 0
    assert capsys.readouterr().out.splitlines()[1:] == ["a has 60 clients: see `gossipsa rehearse a`."]
