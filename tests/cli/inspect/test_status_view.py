"""What `gossipsa status` says about unprotected clients, and that their names cannot control the terminal."""

import msgspec

from gossipsa.cli.inspect.status_view import render_status
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from tests.cli.small_gateway import STATUS

NASTY = "sales [bold red]\x1b[2J\u202e"


def shown(status, *, all_clients):
    return "\n".join(render_status(status, all_clients=all_clients))


def immovable_status():
    reason = IneligibleReason.NO_CONNECTION.because(f"charon has no connection named {NASTY}")
    stuck = msgspec.structs.replace(
        STATUS.clients[0], connection=NASTY, movable=False, refusals={"b": reason, "c": "other: x"}
    )
    return msgspec.structs.replace(
        STATUS,
        clients=(stuck, *STATUS.clients[1:]),
        immovable={IneligibleReason.NO_CONNECTION: 2, IneligibleReason.TRANSPORT_MODE: 10},
    )


def test_the_summary_counts_by_reason():
    text = shown(immovable_status(), all_clients=False)
    assert "12 clients are unprotected: 10 in transport mode without" in text
    assert "; 2 whose connection is missing on the standbys" in text
    assert "are unprotected" not in shown(STATUS, all_clients=True)


def test_all_names_gateways_and_reasons_and_texts_stay_texts():
    text = shown(immovable_status(), all_clients=True)
    assert "charon has no connection named sales [bold red]\\x1b[2J\\u202e" in text
    assert "\x1b[2J" not in text
    assert "other: x" in text
