"""An unprivileged process gets no keys, in any state of the shipped units and a real charon."""

from pathlib import Path

import pytest

from tests.system.conftest import SYSTEMS
from tests.system.test_units import under_systemd

CONFIGURATION = """
[gateway]
listen = "192.0.2.1:7946"
private_key_file = "gateway.key"
identity_file = "gateway.identity"

[mesh]
trust_file = "trust"

[addresses]
own = ["192.0.2.101"]
by = "lan"
"""
STATES = (
    "earlier-socket",
    "gossipsa-not-yet-started",
    "both-running",
    "charon-killed",
    "guard-restarted",
    "gossipsa-stopped",
    "all-stopped",
    "ephemeral",
)


@pytest.mark.lab
@pytest.mark.parametrize("name", SYSTEMS)
def test_local_user_can_neither_read_nor_inject_keys(name: str, tmp_path: Path) -> None:
    assert under_systemd("guard_check.py", CONFIGURATION, name, tmp_path) == {
        **dict.fromkeys(STATES, "0 binds, 0 sends"),
        "unguarded-received": "1",
        "ready-before-charon": "True",
        "earlier-socket-received": "0",
        "earlier-socket-status": "1 gossipsa: another user's socket is bound to 127.0.0.1:4510 (user nobody)",
        "ephemeral-port": "4510",
        "ephemeral-received": "0",
        "guard-after-disabling-gossipsa": "enabled",
        "other-routes": "[]",
        "settings-after-removal": "False",
        # The product works within its unit, with charon as its own user, and other programs are unaffected.
        "client-known": "True",
        "status": "0",
        "socket-stays-non-blocking": "True",
        "daemon-doubts-guard": "False",
        "service-address": "True",
        "address-failed": "False",
        "other-ports": "yes",
        "other-namespace": "0",
        "user-of-charons-unit-binds": "True",
        # Without the guard.
        "detached-status": "1 gossipsa: the guard of UDP port 4510 is not attached",
        "detached-binds-our-end": "0",
        "held-socket-binds": "0",
        "impostor-reported": "True",
        "impostor-discarded": "True",
        "impostor-received": "0",
    }
