import shutil
import subprocess
import time
import urllib.request
from functools import partial
from typing import get_args

import pytest
import trio
from prometheus_client import CollectorRegistry, ProcessCollector, generate_latest

from gossipsa.backends.kernel.xfrm.counters import XfrmCounters
from gossipsa.backends.memory.kernel import MemoryKernelCounters
from gossipsa.backends.strongswan.exporting.client_table import Neglected
from gossipsa.backends.strongswan.exporting.follower import CounterName
from gossipsa.daemon.metrics.counts import Count
from gossipsa.daemon.metrics.metric_texts import TEXTS
from gossipsa.daemon.metrics.metrics import Family, metric_families, render_text
from gossipsa.daemon.metrics.metrics_server import MetricsUnavailableError, serve_metrics
from gossipsa.status import GatewayStatus, IdentityStatus, MemberStatus, Rehearsal
from tests.daemon.loopback import unused_endpoint
from tools.reference.metrics_page import all_families

ENDS_S = 1_900_000_000
AS_RELEASED = """
gossipsa_members{state="alive"} 1
gossipsa_members{state="failed"} 1
gossipsa_closed_ways{way="stream"} 1
gossipsa_clients{role="owner"} 1
gossipsa_copies{copies="2"} 1
gossipsa_immovable_clients{reason="no-child"} 3
gossipsa_immovable_clients{reason="ppk"} 0
gossipsa_round_trip_seconds{gateway="b\\"\\\\"} 0.0805
gossipsa_round_trip_estimate_seconds{gateway="b\\"\\\\"} 0.0805
gossipsa_events_total{event="gateway-failed"} 2
gossipsa_members_flapping 1
gossipsa_name_lost 0
gossipsa_frames_sent_total 7
gossipsa_short_of_copies_seconds 2.5
gossipsa_inputs_waiting 0
""".strip().splitlines()


def _member(name: str, state: str, round_trip_ms: float | None) -> MemberStatus:
    return MemberStatus(
        name=name,
        state=state,
        boot="00",
        incarnation=1,
        round_trip_ms=round_trip_ms,
        estimate_ms=round_trip_ms,
        closed=("stream",) if state == "alive" else (),
        flapping=state == "failed",
        heard_ms_ago=0.0,
        site="",
        zone="",
        ends_s=ENDS_S if state == "alive" else 0,
    )


def _families(*members: MemberStatus) -> tuple[Family, ...]:
    status = GatewayStatus(
        name="a",
        boot="00",
        identity=IdentityStatus(
            mesh="m", site="", zone="", serial="00", ends_s=ENDS_S, ends_in_s=86_400, trust_version=3
        ),
        members=members,
        clients=(),
        copies={"2": 1},
        counts={},
        roles={"owner": 1},
        short_since_s=2.5,
        immovable={"no-child": 3},
        rehearsal=Rehearsal(gateway="a", clients=5, carried={"b": 2}, left={"no-child": 3}),
    )
    return metric_families(
        status, events={"gateway-failed": 2}, driver=[("frames_sent", 7)], gauges={"inputs_waiting": 0}
    )


MESH = (_member('b"\\', "alive", 80.5), _member("c", "failed", None))


def test_released_metrics_have_their_names_and_values() -> None:
    lines = render_text(_families(*MESH)).splitlines()
    assert [line for line in AS_RELEASED if line not in lines] == []


def test_gateway_without_a_mesh_says_zero_and_not_nothing() -> None:
    lines = render_text(_families()).splitlines()
    assert 'gossipsa_members{state="alive"} 0' in lines
    assert f'gossipsa_identity_end_timestamp_seconds{{gateway="a"}} {ENDS_S}' in lines


def test_what_a_death_would_do_is_a_metric() -> None:
    lines = render_text(_families(*MESH)).splitlines()
    assert 'gossipsa_rehearsal_carried_clients{gateway="b"} 2' in lines
    assert 'gossipsa_rehearsal_left_clients{reason="no-child"} 3' in lines


def test_every_number_of_the_driver_has_a_text() -> None:
    kept = [
        f"kernel_{name}"
        for counters in (XfrmCounters, MemoryKernelCounters)
        for name in counters.__struct_fields__
        if name != "inbound_drops"
    ]
    assert [name for name in (*Count, *kept) if name not in TEXTS] == []


def test_every_counter_of_the_charon_adapter_has_a_text() -> None:
    names = {
        *get_args(CounterName),
        *(f"neglected_{why.name.lower()}" for why in Neglected),
    }
    assert {f"ike_{name}" for name in names} == {name for name in TEXTS if name.startswith("ike_")} - {*Count}


@pytest.mark.skipif(shutil.which("promtool") is None, reason="needs Debian's package prometheus")
@pytest.mark.parametrize("is_idle", [False, True])
def test_promtool_has_no_complaint(*, is_idle: bool) -> None:
    families = all_families() if is_idle else _families(*MESH)
    check = ["promtool", "check", "metrics"]
    done = subprocess.run(check, input=render_text(families), capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


async def test_metrics_are_served_over_http_as_they_are_printed() -> None:
    listen = unused_endpoint()
    families = _families(*MESH)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(partial(serve_metrics, listen, lambda: families))
        served = await trio.to_thread.run_sync(_read, f"http://{listen}/metrics")
        nursery.cancel_scope.cancel()

    values = dict(line.rsplit(" ", 1) for line in served.splitlines() if not line.startswith("#"))
    printed = [line.rsplit(" ", 1) for line in render_text(families).splitlines() if not line.startswith("#")]
    assert [name for name, value in printed if float(values[name]) != float(value)] == []
    # Under the names, and of the kinds, that Prometheus' own library has: dashboards are made with them.
    registry = CollectorRegistry()
    ProcessCollector(registry=registry)
    process = [line for line in served.splitlines() if "process_" in line and line.startswith("#")]
    assert sorted(process) == sorted(
        line for line in generate_latest(registry).decode().splitlines() if line.startswith("#")
    )
    started_s = registry.get_sample_value("process_start_time_seconds")
    assert float(values["process_start_time_seconds"]) == pytest.approx(started_s, abs=2)


async def test_address_that_is_taken_is_an_error_and_not_the_end() -> None:
    listen = unused_endpoint()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(serve_metrics, listen, tuple)
        await trio.to_thread.run_sync(_read, f"http://{listen}/metrics")
        with pytest.raises(MetricsUnavailableError, match="in use"):
            await serve_metrics(listen, tuple)
        nursery.cancel_scope.cancel()


def _read(url: str) -> str:
    end_s = time.monotonic() + 10
    while True:
        try:
            with urllib.request.urlopen(url, timeout=10) as answer:
                return str(answer.read().decode())
        except OSError:
            assert time.monotonic() < end_s
            time.sleep(0.05)
