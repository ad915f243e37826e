"""A gateway that boots reserves the virtual IPs of clients that have not confirmed their takeover yet."""

import pytest

from gossipsa.core.failover.virtual_ips.kept_addresses import KeptAddresses
from gossipsa.identifiers import IpAddress
from sim.campaigns.standard import run_schedule
from sim.faults.schedule import parse_schedule

_SEED = 2
"""With this seed the client has a virtual IP."""


@pytest.mark.parametrize("down_ms", [300, 20_000], ids=["quick reboot", "client is held"])
def test_first_list_after_a_boot_has_the_address_of_a_sleeping_client(
    down_ms: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    lists: dict[KeptAddresses, list[frozenset[IpAddress]]] = {}
    tell = KeptAddresses.tell

    def recording(self: KeptAddresses, held: frozenset[IpAddress], *, now_ns: int) -> None:
        tell(self, held, now_ns=now_ns)
        if self._told is not None:
            lists.setdefault(self, []).append(self._told)

    monkeypatch.setattr(KeptAddresses, "tell", recording)
    schedule = f"g3 c1; 400 oneway g2,g3 c1 ike +{down_ms + 8000}; 500 crash g1 +{down_ms}"
    outcome = run_schedule(parse_schedule(schedule), _SEED)
    assert outcome.violation is None
    *others, booted = lists.values()
    assert len(others) == 3
    assert len(booted[0]) == 1
