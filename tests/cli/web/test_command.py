"""The options of `gossipsa page`."""

import pytest

from gossipsa.cli.commands import build_parser


@pytest.mark.parametrize(("typed", "port"), [("8080", 8080), ("localhost:8080", 8080), ("127.0.0.1", 7948)])
def test_page_takes_a_port_or_an_address_alone(typed, port):
    options = build_parser(loaded=frozenset({"page"})).parse_args(["page", "--listen", typed])
    assert str(options.listen) == f"127.0.0.1:{port}"
