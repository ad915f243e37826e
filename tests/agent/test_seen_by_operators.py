"""What a gateway's commands say of clients behind a NAT."""

import msgspec
import pytest

from gossipsa.cli.inspect.client_account import prospects
from gossipsa.cli.inspect.found_client import FoundClient
from tests.cli.small_gateway import STATUS


@pytest.mark.parametrize(("nat", "is_warned"), [("closed", True), ("open", False), ("", False)])
def test_explain_warns_of_a_nat_without_open_doors(nat: str, is_warned: bool) -> None:
    client = FoundClient(
        client="00",
        names=("alice@example.org",),
        owner="a",
        owner_answers=True,
        since=None,
        movable=True,
        taker="b",
        copies=(),
        roles={"a": "owner"},
        status=msgspec.structs.replace(STATUS.clients[0], movable=True, nat=nat),
        history=(),
    )
    assert any("NAT" in remark.text for remark in prospects(client)) is is_warned
