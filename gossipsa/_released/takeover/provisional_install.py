"""Installing a client that has yet to answer: as its record has it, with our own address and numbers."""

from __future__ import annotations

from collections.abc import Callable

from gossipsa.effects import InstallClient, OutboundNumbers, RemoveClient
from gossipsa.errors import CallerError
from gossipsa.identifiers import Endpoint, IpAddress
from gossipsa.ipsec.security_association import ClientState
from gossipsa.outbox import Outbox
from gossipsa.replication.record import ClientRecord
from gossipsa.settings import GatewaySettings
from gossipsa.takeover.attempt import Attempt
from gossipsa.takeover.redirect import Redirect, local_endpoint, with_endpoints
from gossipsa.takeover.taker_numbers import TakerNumbers

_UNTAKEN_MAX = 16


class ProvisionalInstall:
    """Has IKE daemon and kernel get clients, and prepares what these are told."""

    def __init__(
        self,
        *,
        settings: GatewaySettings,
        numbers: TakerNumbers,
        outbox: Outbox,
        entropy: Callable[[int], bytes],
    ) -> None:
        self._settings = settings
        self._numbers = numbers
        self._outbox = outbox
        self._entropy = entropy

    def install(self, attempt: Attempt, record: ClientRecord) -> bool:
        """False if the record is of no use here."""
        remote = attempt.remote or record.state.ike_sa.remote
        own = self._own_address(remote)
        try:
            if own is None:
                raise CallerError("no IKE address of the client's family here")
            if not self._numbers.suffice(attempt, record):
                raise CallerError("it was rekeyed since its numbers were chosen")
            local = local_endpoint(remote, own, ike_port=self._settings.ike_port)
            state = with_endpoints(record.state, local=local, remote=remote)
            attempt.redirect = Redirect(
                state,
                local=local,
                settings=self._settings.takeover,
                entropy=self._entropy,
                message_ids=_message_ids(record, is_living=attempt.consented),
                earlier=attempt.redirect,
            )
        except CallerError as error:
            self._outbox.report("record-unusable", client=attempt.client, detail=str(error))
            return False
        attempt.sendings = 0
        self._put_in(attempt, record, state)
        return True

    def catch_up(self, attempt: Attempt, newest: ClientRecord) -> None:
        """Installs a client that has answered anew, if it has other CHILD_SAs by now, or is elsewhere."""
        assert attempt.record is not None
        assert attempt.installed is not None
        assert attempt.redirect is not None
        record = attempt.record
        if newest.state.children != record.state.children:
            record = self._rekeyed(attempt, record, newest)
        state = with_endpoints(record.state, local=attempt.redirect.local, remote=attempt.redirect.remote)
        if state != attempt.installed:
            # Nothing was sent yet under what is taken away.
            self._outbox.do(RemoveClient(client=attempt.client, epoch=attempt.epoch, state=attempt.installed))
            self._put_in(attempt, record, state)

    def _rekeyed(self, attempt: Attempt, record: ClientRecord, newest: ClientRecord) -> ClientRecord:
        """The client rekeyed at its owner while we told it to come: its newest record, if that is of use.

        An owner that was taken for dead and lives has granted us numbers of the new keys; else they are
        replaced before anything is sent.
        """
        ranges = self._numbers.free_ranges(newest)
        lacks_numbers = attempt.consented and len(ranges) < len(newest.keys)
        if lacks_numbers or newest.state.ike_sa.spis != record.state.ike_sa.spis:
            # What is not closed: see handover.py.
            self._outbox.report("handover-out-of-step", client=attempt.client, gateway=attempt.owner)
            return record
        self._outbox.report("handover-caught-up", client=attempt.client, gateway=attempt.owner)
        attempt.ranges = ranges
        return newest

    def _put_in(self, attempt: Attempt, record: ClientRecord, state: ClientState) -> None:
        """`state` is the record's, with our own address."""
        numbers = []
        for child in state.children:
            counters = record.counters_of(child.outbound_spi)
            mine = attempt.ranges.get(child.outbound_spi)
            # Without numbers of ours, the kernel stops where others' begin.
            ceiling = record.ceiling_of(child.outbound_spi)
            numbers.append(
                OutboundNumbers(
                    outbound_spi=child.outbound_spi,
                    inbound_spi=child.inbound_spi,
                    sent=mine.first - 1 if mine else ceiling,
                    packet_limit=mine.last if mine else ceiling,
                    received=counters.received if counters else 0,
                    window_bitmap=counters.window_bitmap if counters else (),
                )
            )
        attempt.installed = state
        attempt.lost_by_ike_daemon = False
        attempt.record = record
        self._outbox.do(
            InstallClient(client=attempt.client, epoch=attempt.epoch, state=state, numbers=tuple(numbers))
        )

    def _own_address(self, remote: Endpoint) -> IpAddress | None:
        version = remote.address.version
        return next((own for own in self._settings.ike_addresses if own.version == version), None)


def _message_ids(record: ClientRecord, *, is_living: bool) -> tuple[int, ...] | None:
    """Those that the client may expect; None if nothing special is known."""
    known = record.state.ike_sa.message_id_initiator
    if is_living:
        # The next one, or one more if the owner asked it meanwhile.
        return known, known + 1
    first = record.first_untaken
    if first is None or first.spis != record.state.ike_sa.spis or first.message_id >= known:
        return None
    # It slept when its owner called it.
    return (*range(first.message_id, min(known, first.message_id + _UNTAKEN_MAX)), known, known + 1)
