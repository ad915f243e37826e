"""Clients that send ESP but get no IKE keep their CHILD_SAs beyond the gateways' hard lifetime."""

import os
import re
import signal
import time
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.client_kind import ClientKind
from tests.lab.laboratory import Laboratory

_LIFE_S = 20
_NEVER_MS = 3_600_000
_TIMEOUT_S = 60.0


def expired_keys(results: Path) -> dict[str, Any]:
    """One key expires before a failover. Its successor expires after another, while charon hangs."""
    with Laboratory(results, clients=1, bystanders=0, kind=ClientKind(service="lan")) as lab:
        for charon in lab.gateways.values():
            file = charon.swanctl_directory / "swanctl.conf"
            # With the default `rand_time`, charon would rekey every second.
            times = f"rekey_time = 0\nrand_time = 0\nlife_time = {_LIFE_S}"
            file.write_text(file.read_text().replace("local_ts =", f"{times}\nlocal_ts ="))
        lab.start_gateways()
        lab.start_gossipsa(rekey_delay_ms=_NEVER_MS)
        lab.connect_clients()
        born_s, first = time.monotonic(), lab.client_statuses()
        lab.wait_replicated(copies=2)
        # Between a deleted CHILD_SA and the next, the client itself would send in the clear.
        block = f"ip xfrm policy add dst {topology.INNER_NETWORK} dir out action block priority 999999"
        topology.in_namespace(topology.CLIENT.name, block.split())
        pings = lab.ping_clients(interval_ms=200)

        _filter_ike("-A")
        _sleep_until(born_s + _LIFE_S + 2)
        lab.power_cut("a")
        after_failover = _accepted(lab, ("b", "c"), for_s=6)
        _filter_ike("-D")
        rekeyed = [lab.wait_rekeyed(first, timeout_s=_TIMEOUT_S)]
        born_s, second = time.monotonic(), lab.client_statuses()

        (owner,) = lab.address_holders("a")
        (last,) = {"b", "c"} - {owner}
        time.sleep(4)
        lab.power_cut(owner)
        _sleep_until(born_s + _LIFE_S - 5)
        before_expiry = _accepted(lab, (last,), for_s=1.5)
        pid = lab.gateways[last].pid
        assert pid is not None
        os.kill(pid, signal.SIGSTOP)
        _sleep_until(born_s + _LIFE_S + 1)
        during_hang = _accepted(lab, (last,), for_s=1.5)
        os.kill(pid, signal.SIGCONT)
        rekeyed.append(lab.wait_rekeyed(second, timeout_s=_TIMEOUT_S))
        at_end = _accepted(lab, (last,), for_s=4)
        end_ns = time.time_ns()
        time.sleep(1)
        return {
            "accepted_after_failover": after_failover,
            "accepted_before_expiry": before_expiry,
            "accepted_during_hang": during_hang,
            "accepted_at_end": at_end,
            "rekeyed": rekeyed,
            "clients": list(first),
            "pings_lost_at_end": sum(it.lost_between(end_ns - 10**9, end_ns) for it in pings.stop().values()),
            "kept_ike_sa": all(
                it.ike_spis == first[name].ike_spis for name, it in lab.client_statuses().items()
            ),
            "reported": sorted({each.event for node in lab.nodes.values() for each in node.reports()}),
        }


def _filter_ike(action: str) -> None:
    rule = ["iptables-legacy", "-w", action, "INPUT", "-p", "udp", "--dport", "500:4500", "-j", "DROP"]
    topology.in_namespace(topology.CLIENT.name, rule)


def _sleep_until(at_s: float) -> None:
    time.sleep(max(0.0, at_s - time.monotonic()))


def _accepted(lab: Laboratory, gateways: tuple[str, ...], *, for_s: float) -> int:
    """Return by how much the gateways' packet counters of the client's current SAs rise in that time."""
    counts: dict[tuple[str, str], list[int]] = {}
    spis = [each[1] for status in lab.client_statuses().values() for each in status.child_spis]
    end_s = time.monotonic() + for_s
    while time.monotonic() < end_s:
        for name in gateways:
            for spi in spis:
                command = ["ip", "-s", "xfrm", "state", "list", "nokeys", "spi", f"0x{spi}"]
                found = re.findall(r"\d+\(bytes\), (\d+)\(packets\)", topology.in_namespace(name, command))
                counts.setdefault((name, spi), []).extend(map(int, found))
        time.sleep(0.5)
    return sum(max(each) - min(each) for each in counts.values() if each)
