"""`gossipsa join` beside a real charon. The test stands in for systemd."""

import pytest

from gossipsa.cli.enrolment import join
from tests.backends.strongswan.real_charon import needs_charon
from tests.cli.gateway_host import PLUGINS, Gateway

pytestmark = needs_charon

SITE = """connections {
    site {
        remote_addrs = 192.0.2.77
        children { net { start_action = %s } }
    }
}
"""
WORKS = "charon runs with its ha plugin"


@pytest.fixture
def restarts(gateway: Gateway, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The units that join restarted."""
    units: list[str] = []

    def restart(unit: str) -> None:
        units.append(unit)
        gateway.restart_charon()

    monkeypatch.setattr(join, "has_systemd", lambda unit: True)
    monkeypatch.setattr(join, "start_gossipsa", lambda: None)
    monkeypatch.setattr(join, "unit_that_runs", lambda names: names[0])
    monkeypatch.setattr(join, "restart", restart)
    monkeypatch.setattr(join, "ask_summary", lambda config: {"members": []})
    operator = gateway.operator
    assert operator.type("authority", "init", *operator.authority, "--mesh", "m", "--no-passphrase") == 0
    return units


def joined(gateway: Gateway, options: str = "") -> str:
    """Start charon, then enrol the gateway. Returns the standard error of join."""
    gateway.restart_charon()
    gateway.init(options)
    operator = gateway.operator
    assert operator.type("join", "--config", gateway.config, operator.admit(operator.printed)) == 0
    return operator.said


def test_idle_charon_is_restarted_and_checked(gateway: Gateway, restarts: list[str]) -> None:
    assert WORKS in joined(gateway)
    assert restarts == ["strongswan.service"]
    assert "next steps" not in gateway.init()
    assert "Restart charon once" in gateway.init("--pool staff=10.99.1.0/24")
    assert "gossipsa.conf has changed since charon started" in gateway.init()


def test_plugin_that_fails_to_load_is_not_claimed(gateway: Gateway, restarts: list[str]) -> None:
    gateway.write("strongswan.d/zz.conf", "charon { plugins { ha { local = 203.0.113.1 } } }")
    said = joined(gateway)
    assert restarts
    assert WORKS not in said
    assert "failover does not work on this gateway yet: charon runs without its ha plugin" in said


def test_load_list_without_ha_is_named(gateway: Gateway, restarts: list[str]) -> None:
    gateway.load(PLUGINS.replace(" ha", ""))
    said = joined(gateway)
    assert not restarts
    assert WORKS not in said
    assert said.index("Add `ha` to the list `load =`") < said.index("systemctl restart strongswan.service")


@pytest.mark.parametrize(
    ("action", "cost"), [("start", "closes its IKE_SAs (1 now)"), ("trap", "unencrypted")]
)
def test_restart_that_interrupts_something_is_left_to_the_operator(
    gateway: Gateway, restarts: list[str], action: str, cost: str
) -> None:
    gateway.write("swanctl/swanctl.conf", SITE % action)
    said = joined(gateway)
    assert not restarts
    assert "Restart charon once: systemctl restart strongswan.service" in said
    assert cost in said
