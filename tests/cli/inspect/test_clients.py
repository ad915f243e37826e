"""`gossipsa clients`."""

import re
from pathlib import Path

import msgspec
import pytest

from gossipsa.cli.commands import main
from gossipsa.cli.inspect import clients
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from tests.cli.small_gateway import STATUS, daemon_answering


def test_client_whose_nat_may_keep_its_taker_out_is_named(
    config: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    why = IneligibleReason.BEHIND_NAT.because("its NAT may drop the redirect")
    client = msgspec.structs.replace(
        STATUS.clients[0], identity="alice", movable=False, nat="closed", unprotected_because=why
    )
    status = msgspec.structs.replace(STATUS, clients=(client, *STATUS.clients[1:]))
    with daemon_answering(config.parent / "a.sock", status=lambda: status):
        said = []
        for command in (["clients", "alice"], ["clients", "--cannot-be-moved"], ["status"]):
            assert main([*command, "--config", str(config)]) == 0
            said.append(capsys.readouterr().out)
    assert f"no ({IneligibleReason.BEHIND_NAT})" in said[0]
    assert "alice" in said[1]
    assert "1 client is unprotected: 1 behind a NAT" in said[2]


def test_clients_are_sorted_and_show_connection_age_and_traffic(config, capsys, monkeypatch):
    def client(identity, **fields):
        return msgspec.structs.replace(STATUS.clients[0], identity=identity, movable=True, **fields)

    listed = (
        client("user10", connection="staff", started_s=1_000, bytes_in=999, bytes_out=999_950),
        client("User9", connection="shop", started_s=13_100, bytes_in=0, bytes_out=2_540_000_000),
        client("eve\x1b[2J\nroot"),
    )
    monkeypatch.setattr(clients, "now_s", lambda: 13_000)
    status = msgspec.structs.replace(STATUS, clients=listed)
    with daemon_answering(config.parent / "a.sock", status=lambda: status):
        assert main(["clients", "--config", str(config)]) == 0
    assert re.sub(" {2,}", "|", capsys.readouterr().out).splitlines() == [
        "CLIENT|CONNECTION|VIRTUAL IP|REMOTE ADDRESS|OWNER|REPLICAS|AGE|IN|OUT|PROTECTED",
        r"eve\x1b[2J\nroot|-|10.99.0.1|10.0.1.2:4500|a|b|-|-|-|yes",
        "User9|shop|10.99.0.1|10.0.1.2:4500|a|b|0 s|0 B|2.5 GB|yes",
        "user10|staff|10.99.0.1|10.0.1.2:4500|a|b|3 h 20 min|999 B|1.0 MB|yes",
    ]
