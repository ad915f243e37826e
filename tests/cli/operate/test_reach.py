"""A command that has moved an address says if no probe has confirmed it."""

from types import SimpleNamespace

import pytest

from gossipsa.cli.operate import reach
from gossipsa.status import AddressStatus


@pytest.mark.parametrize("result", ["answers", "unchecked", pytest.param("", id="older holder")])
def test_only_an_answer_counts_as_checked(result, monkeypatch, capsys):
    moved = AddressStatus(address="192.0.2.100", holder="beta", reach=result)
    monkeypatch.setattr(reach, "own_status", lambda _: SimpleNamespace(addresses=[moved]))
    reach.await_probes(None, [moved.address])
    assert ("Not checked" in capsys.readouterr().err) == (result != "answers")
