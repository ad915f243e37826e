"""A packet that cannot be sent is an error event with its address and errno."""

import errno
import logging
import os
from ipaddress import IPv4Address

import trio
from trio.testing import MockClock, wait_all_tasks_blocked

from gossipsa.core.failover.state.redirect import SendRedirect
from gossipsa.core.model.effects import Report
from gossipsa.daemon.clients.ike_messages import IkeMessages
from gossipsa.daemon.clients.ike_probe import IkeProber
from gossipsa.daemon.events.event_catalogue import level_of
from gossipsa.daemon.metrics.counts import Count, Counts
from gossipsa.daemon.transport.send_failures import DESTINATIONS_MAX, REPEAT_S, SendFailures
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId, Endpoint, GatewayName
from gossipsa.ikev2.registry import ExchangeType
from tests.daemon.clients.test_ike_messages import CLIENT, GATEWAY, _message

NO_ROUTE = OSError(errno.ENETUNREACH, "")
ANN = ClientId(b"a" * 16)


def test_a_lasting_failure_is_reported_at_once_and_then_summed_up():
    async def main():
        failures = SendFailures()
        inputs, told = trio.open_memory_channel(9)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(failures.run, inputs)
            await wait_all_tasks_blocked()
            failures.add("IKE message", CLIENT, NO_ROUTE)
            first = (await told.receive()).report
            assert (
                first.detail == f"cannot send IKE message to {CLIENT}: Network is unreachable (ENETUNREACH)"
            )
            assert level_of(first.event) == logging.ERROR
            assert trio.current_time() < 1
            for _ in range(500):
                failures.add("IKE message", CLIENT, NO_ROUTE)
            assert (await told.receive()).report.count == 500
            assert trio.current_time() >= REPEAT_S
            with trio.move_on_after(10 * REPEAT_S) as quiet:
                await told.receive()
            assert quiet.cancelled_caught
            nursery.cancel_scope.cancel()

    trio.run(main, clock=MockClock(autojump_threshold=0))


def test_many_destinations_make_few_events_and_no_packet_is_left_out():
    failures = SendFailures()
    for port in range(1, 10_001):
        failures.add("IKE message", Endpoint(CLIENT.address, port), NO_ROUTE)
    reports = failures.take_due(now_s=0)
    assert len(reports) == DESTINATIONS_MAX + 1
    assert sum(each.count for each in reports) == 10_000


def test_a_probe_that_the_host_refuses_is_reported():
    counts = Counts()
    # Linux refuses to send to port 0.
    prober = IkeProber(port=0, entropy=os.urandom, clock_ns=lambda: 0, counts=counts)
    prober.ask(GatewayName("b"), IPv4Address("127.0.0.1"))
    prober.close()
    (report,) = counts.send_failures.take_due(now_s=0)
    assert report.detail == "cannot send liveness probe to 127.0.0.1:0: Invalid argument (EINVAL)"
    assert counts[Count.IKE_PROBES_UNSENT] == 1


class Host:
    has_route = False

    async def send_ike(self, **_):
        if not self.has_route:
            raise KernelError("cannot send", errno=errno.ENETUNREACH)


def test_redirect_sent_is_logged_only_once_the_redirect_has_left_the_host():
    host, counts, events = Host(), Counts(), []

    async def tell(observed):
        events.append(observed.report)

    async def main():
        messages = IkeMessages(
            host,
            counts=counts,
            report=events.append,
            tell=tell,
            hear=lambda *_: None,
            refused=lambda *_: None,
        )

        async def send(exchange):
            data = _message(exchange, is_response=False).data
            for _ in range(2):
                messages.send(SendRedirect(client=ANN, source=GATEWAY, destination=CLIENT, data=data))
            await wait_all_tasks_blocked()
            return [each.event for each in events]

        async with trio.open_nursery() as nursery:
            nursery.start_soon(messages.send_waiting)
            messages.report_when_sent(Report(event="redirect-sent", client=ANN))
            assert await send(ExchangeType.INFORMATIONAL) == ["redirect-unsent"]
            host.has_route = True
            assert await send(ExchangeType.IKE_SA_INIT) == ["redirect-unsent"], "only a test of the path"
            assert await send(ExchangeType.INFORMATIONAL) == ["redirect-unsent", "redirect-sent"]
            nursery.cancel_scope.cancel()

    trio.run(main)
    assert events[0].detail == f"to {CLIENT} from {GATEWAY}: Network is unreachable (ENETUNREACH)"
    assert [each.count for each in counts.send_failures.take_due(now_s=0)] == [2]
