"""`gossipsa clients`."""

from pathlib import Path

import msgspec
import pytest

from gossipsa.cli.commands import main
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
