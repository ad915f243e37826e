"""From a copy to a client that is served: first provisionally, then for good.

`ProvisionalInstall`: one that has yet to answer, as its record has it, with our own address and numbers.
`Succession`: one that answered, and is ours from there on, whatever comes.
"""

from __future__ import annotations

import msgspec

from gossipsa.core.effects import ActivateClient, CloseWindow, InstallClient, OutboundNumbers, RemoveClient
from gossipsa.errors import CallerError
from gossipsa.identifiers import ClientId, Endpoint, Holder
from gossipsa.ipsec.security_association import ClientState
from gossipsa.replication.record import ClientRecord
from gossipsa.takeover.numbers import TakerNumbers
from gossipsa.takeover.part import Part, Shared
from gossipsa.takeover.redirect import Redirect, local_endpoint, with_endpoints
from gossipsa.takeover.states import Attempt

_UNTAKEN_MAX = 16


class ProvisionalInstall(Part):
    """Has IKE daemon and kernel get clients, and prepares what these are told."""

    def __init__(self, shared: Shared, *, numbers: TakerNumbers) -> None:
        super().__init__(shared)
        self._numbers = numbers
        self._ike_port = shared.settings.ike_port

    def install(self, attempt: Attempt, record: ClientRecord, *, remote: Endpoint) -> bool:
        """False if the record is of no use here. Nothing is installed yet if the attempt is a quiet one.

        Args:
            remote: where the client is likely to be.
        """
        own = self._told_addresses.serving(record, remote)
        try:
            if own is None:
                raise CallerError("no IKE address of the client's family here")
            if not self._numbers.suffice(attempt, record):
                raise CallerError("it was rekeyed since its numbers were chosen")
            local = local_endpoint(remote, own, ike_port=self._ike_port)
            state = with_endpoints(record.state, local=local, remote=remote)
            attempt.redirect = Redirect(
                state,
                local=local,
                settings=self._settings,
                entropy=self._entropy,
                message_ids=message_ids_for(record, is_living=attempt.consented),
                further_addresses=self._told_addresses.besides(own, record),
                is_at_local=record.state.ike_sa.local.address == own,
                earlier=attempt.redirect,
                paths=self._told_addresses.paths_from(own),
                is_old=record.is_brought,
            )
        except CallerError as error:
            self._outbox.report("record-unusable", client=attempt.client, detail=str(error))
            return False
        attempt.sendings = 0
        attempt.record = record
        attempt.installed = None
        if not attempt.is_quiet:
            self._put_in(attempt, record, state)
        return True

    def catch_up(self, attempt: Attempt, newest: ClientRecord) -> None:
        """Installs a client that has answered, if it was called quietly; anew, if it has other CHILD_SAs by
        now, or is elsewhere."""
        assert attempt.record is not None
        assert attempt.redirect is not None
        record = attempt.record
        if newest.state.children != record.state.children:
            record = self._rekeyed(attempt, record, newest)
        state = with_endpoints(record.state, local=attempt.redirect.local, remote=attempt.redirect.remote)
        if state != attempt.installed:
            if attempt.installed is not None:
                # Nothing was sent yet under what is taken away.
                self._outbox.do(
                    RemoveClient(client=attempt.client, epoch=attempt.epoch, state=attempt.installed)
                )
            attempt.is_installed_late = True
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
            InstallClient(
                client=attempt.client,
                epoch=attempt.epoch,
                state=state,
                numbers=tuple(numbers),
                is_beside=attempt.is_quiet,
            )
        )


def message_ids_for(record: ClientRecord, *, is_living: bool) -> tuple[int, ...] | None:
    """Those that the client may expect; None if nothing special is known."""
    known = record.state.ike_sa.message_id_initiator
    first = record.first_untaken
    if first is None or first.spis != record.state.ike_sa.spis or first.message_id >= known:
        # Of a living owner the next one, or one more if it asked the client meanwhile.
        return (known, known + 1) if is_living else None
    # Left out for us by a living owner; or the client slept when its owner called it.
    untaken = range(first.message_id, min(known, first.message_id + _UNTAKEN_MAX))
    return tuple(untaken) if is_living else (*untaken, known, known + 1)


class Succession(Part):
    """Makes records of others our own, and remembers what is still to be done about them."""

    def __init__(self, shared: Shared) -> None:
        super().__init__(shared)
        self._moved: list[ClientId] = []

    def succeed(self, attempt: Attempt, newest: ClientRecord, *, now_ns: int) -> None:
        """Owns the client under the epoch of the attempt, and has it activated.

        Args:
            newest: the record as its former owner sent it last.
        """
        redirect = attempt.redirect
        assert attempt.record is not None
        assert redirect is not None
        # What was installed counts: an owner that was not dead may have sent a newer record meanwhile.
        record = attempt.record.with_ceilings({key.outbound_spi: key.ceiling for key in newest.keys})
        record = record.with_counters(newest.counters)
        # Above all that the client was sent: see ike_window.py.
        message_id = redirect.end_message_id
        expected = record.state.ike_sa.message_id_responder
        state = with_endpoints(record.state, local=redirect.local, remote=redirect.remote)
        state = state.with_message_ids(initiator=message_id, responder=expected)
        taken = (
            msgspec.structs.replace(record, state=state, last_redirect=redirect.answered, first_untaken=None)
            .succeeded_by(self._me.gateway, attempt.epoch)
            .with_ceilings({spi: numbers.last for spi, numbers in attempt.ranges.items()})
        )
        former = (record.owner, *(holder.gateway for holder in (*record.replicas, *newest.replicas)))
        if attempt.may_be_overtaken:
            former += self._peers.live()
        owned = self._replicator.own(taken, former=former)
        owned.installed.in_use = dict(attempt.ranges)
        owned.whereabouts.taken = record
        owned.whereabouts.heard_ns = now_ns
        owned.installed.unusable = frozenset(key.outbound_spi for key in record.keys).difference(
            attempt.ranges
        )
        self._moved.append(attempt.client)
        owned.whereabouts.former = Holder(record.owner, record.epoch.boot)
        self._outbox.report("client-moved", client=attempt.client, gateway=attempt.owner)
        if record.counters != attempt.record.counters:
            # An owner that was not dead went on receiving after the client was installed here.
            self._outbox.do(CloseWindow(client=attempt.client, state=state, counters=record.counters))
        self._outbox.do(
            ActivateClient(
                client=attempt.client,
                epoch=attempt.epoch,
                state=state,
                message_id_initiator=message_id,
                stays_blocked=bool(owned.installed.unusable),
            )
        )

    def take_moved(self) -> list[ClientId]:
        """The clients that became ours since the last call."""
        moved, self._moved = self._moved, []
        return moved
