"""Installs a client's SAs in the IKE daemon and the kernel, and removes them.

`Installs` installs a client provisionally, with this gateway's address and sequence numbers, and commits the
takeover when the client has answered. `Removals` deletes the SAs of a client that this gateway no longer
owns, and sends their last sequence numbers to the new owner for its replay windows.
"""

from collections.abc import Container, Mapping

import msgspec

from gossipsa.core.failover.keys.lifetimes import WATCHED_NS, Lifetimes
from gossipsa.core.failover.keys.numbers import TakeoverNumbers
from gossipsa.core.failover.state.attempt import Exposure, TakeoverAttempt
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.client_contexts import Due
from gossipsa.core.failover.state.client_label import client_label
from gossipsa.core.failover.state.move import Rival
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.redirect import Redirect, local_endpoint, with_endpoints
from gossipsa.core.model.effects import (
    ActivateClient,
    CloseWindow,
    InstallClient,
    OutboundNumbers,
    RemoveClient,
)
from gossipsa.core.model.failover_messages import OfferOutcome
from gossipsa.core.model.members import is_running
from gossipsa.core.model.presumption import digest_of
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import CounterUpdate
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.errors import CallerError
from gossipsa.identifiers import ClientId, Endpoint, GatewayInstance
from gossipsa.ipsec.lanes import NumberRange
from gossipsa.ipsec.security_association import ClientState, SaCounters

_RESPONSE_NS = 500_000_000
"""The client has the IKE daemon's response to a redelivered request by then."""
_UNTAKEN_MAX = 16
_MISSED_MAX = 3
"""How many of its owner's last requests a client may have missed. After a restart, the owner's IKE daemon
sends above a request that may have been lost, and gossipsa fills that gap only a second later."""


class Installs(FailoverComponent):
    """Builds the effects that install and activate a client, and prepares its redirect."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        numbers: TakeoverNumbers,
        lifetimes: Lifetimes,
    ) -> None:
        super().__init__(shared)
        self._numbers = numbers
        self._ike_port = shared.settings.ike_port
        self._lifetimes = lifetimes

    def install(
        self,
        context: ClientContext,
        record: ClientRecord,
        *,
        remote: Endpoint,
        is_ahead: bool = False,
        now_ns: int,
    ) -> bool:
        """Prepare the redirect and install the SAs, unless the attempt defers the installation.

        Args:
            remote: the client's most likely address.
            is_ahead: leave the redirect to a later `prepare_redirect`.

        Returns:
            False if the record cannot be used on this gateway. The reason is reported as `record-unusable`.
        """
        attempt = context.attempt
        own = self._advertised_addresses.serving(record, remote)
        try:
            if own is None:
                raise CallerError("this gateway has no IKE address of the client's address family")
            if reason := self._advertised_addresses.nat_obstacle(record, own):
                raise CallerError(reason)
            if not self._numbers.suffice(attempt, record):
                raise CallerError("the client was rekeyed after its sequence numbers were chosen")
            local = local_endpoint(remote, own, ike_port=self._ike_port)
            state = with_endpoints(record.state, local=local, remote=remote)
            self._check_inbound_spis(context, state)
            if not is_ahead:
                attempt.prepare(record, self._redirect_for(context, record, state))
        except CallerError as error:
            self._outbox.report("record-unusable", client=context.client, detail=str(error))
            return False
        context.installed.provisional = None
        if not attempt.is_deferred:
            self._install_sas(context, record, state, now_ns)
        return True

    def prepare_redirect(self, context: ClientContext) -> bool:
        """Prepare the redirect of a client that was installed ahead of it. Returns False like `install`."""
        attempt, state, newest = (
            context.attempt,
            context.installed.provisional,
            self._store.get(context.client),
        )
        assert attempt.record is not None
        assert state is not None
        try:
            redirect = self._redirect_for(context, attempt.record, state)
        except CallerError as error:
            self._outbox.report("record-unusable", client=context.client, detail=str(error))
            return False
        if newest is not None and newest.state.ike_sa.remote != attempt.record.state.ike_sa.remote:
            redirect.remote = newest.state.ike_sa.remote
        redirect.remote = attempt.remote or redirect.remote
        attempt.prepare(attempt.record, redirect)
        return True

    def _redirect_for(self, context: ClientContext, record: ClientRecord, state: ClientState) -> Redirect:
        attempt = context.attempt
        # The standbys that such a client has refused have used message IDs.
        is_old = attempt.updated_at is not None
        return self.new_redirect(
            record, state, is_living=attempt.consented, is_old=is_old, earlier=attempt.redirect
        )

    def new_redirect(
        self,
        record: ClientRecord,
        state: ClientState,
        *,
        is_living: bool = False,
        is_old: bool = False,
        earlier: Redirect | None = None,
    ) -> Redirect:
        """Build the exchange with a client whose `state` has this gateway's endpoints. Raises CallerError."""
        local, addresses = state.ike_sa.local, self._advertised_addresses
        message_ids = message_ids_for(record, is_living=is_living)
        # With outstanding requests, no message ID is likely enough to be tried alone for long.
        is_in_doubt = message_ids is not None and not is_living
        # mark: missed-requests-tried
        return Redirect(
            state,
            local=local,
            settings=self._settings,
            entropy=self._entropy,
            message_ids=message_ids,
            further_addresses=addresses.besides(local.address, record),
            is_at_local=addresses.is_unmoved(record, local.address),
            is_service_address=addresses.is_service_address(local.address),
            earlier=earlier,
            paths=addresses.paths_from(local.address),
            is_old=is_old or record.is_from_ticket or is_in_doubt,
            lost_max=_MISSED_MAX,
        )

    def uninstall(self, context: ClientContext) -> None:
        """Delete the SAs that a takeover has installed. If they could send, later ones get other numbers."""
        state = context.installed.provisional
        assert state is not None
        self.end_forwarding(context.attempt)
        self._outbox.do(RemoveClient(client=context.client, epoch=context.attempt.epoch, state=state))

    def end_forwarding(self, attempt: TakeoverAttempt) -> None:
        """Give up the numbers of SAs that could send before the commit, and are being deleted."""
        if attempt.exposure is Exposure.ESP:
            assert attempt.record is not None
            # mark: forwarded-numbers-spent
            self._numbers.spend(attempt, attempt.record)
        attempt.end_forwarding()

    def _check_inbound_spis(self, context: ClientContext, state: ClientState) -> None:
        """Check that no other client at the same local address uses one of these inbound SPIs.

        Each charon draws its SPIs independently from 2^28 values, so collisions occur among some thousands of
        clients. The kernel would keep the existing SA, which would then get the new client's sequence
        numbers, and be deleted with that client.

        Raises:
            CallerError: on a collision. The client must go to another gateway, or wait until one of the two
                SAs is rekeyed.
        """
        for child in state.children:
            if (armed := self._shared.armed_by_inbound_spi.get(child.inbound_spi)) is not None:
                self._contexts.detach(armed)
            for client, other in self._contexts.states_with_inbound_spi(child.inbound_spi):
                if client != context.client and other.ike_sa.local.address == state.ike_sa.local.address:
                    raise CallerError(
                        f"another client on this gateway already uses inbound SPI {child.inbound_spi:08x}"
                    )

    def commit(self, context: ClientContext, *, now_ns: int) -> None:
        """Become the owner of a client under the attempt's epoch, and activate its SAs."""
        newest = self._store.take(context.client)
        assert newest is not None
        self._catch_up(context, newest, now_ns)
        attempt, redirect = context.attempt, context.attempt.redirect
        assert attempt.record is not None
        assert redirect is not None
        # Own the record that was installed. From a newer one, which an owner that is still alive may have
        # sent, take only the ceilings, counters and attachments.
        record = attempt.record.with_ceilings({key.outbound_spi: key.ceiling for key in newest.keys})
        record = msgspec.structs.replace(
            record.with_counters(newest.counters), attachments=newest.attachments
        )
        # The IKE daemon continues above every message ID that the redirect used: see used_message_ids.py.
        if redirect.answered is not None:
            message_id = max(redirect.end_message_id, _end_of_repair(newest, attempt))
            ours = msgspec.structs.replace(
                record, last_redirect=redirect.answered, first_untaken=None, presumed=None
            )
        elif attempt.final is not None:
            message_id = attempt.final.message_id
            record = msgspec.structs.replace(record, state=newest.state)
            ours = msgspec.structs.replace(
                record, last_redirect=newest.last_redirect, first_untaken=None, presumed=None
            )
        else:
            is_current = attempt.released and is_running(
                self._peers, GatewayInstance(record.owner, record.epoch.boot)
            )
            ours, message_id = _as_presumed(record, newest, is_current=is_current)
            message_id = max(message_id, redirect.end_message_id)
        expected = record.state.ike_sa.message_id_responder
        state = with_endpoints(record.state, local=redirect.local, remote=redirect.remote)
        state = state.with_message_ids(initiator=message_id, responder=expected)
        taken = (
            msgspec.structs.replace(ours, state=state)
            .succeeded_by(self._me.gateway, attempt.epoch)
            .with_ceilings({spi: numbers.last for spi, numbers in attempt.ranges.items()})
        )
        former = (record.owner, *(replica.gateway for replica in (*record.replicas, *newest.replicas)))
        if attempt.may_be_overtaken:
            former += self._peers.live()
        self._contexts.own(taken, former=former)
        if record.owner != self._me.gateway:
            context.end_redirect_of((record.owner, *record.former_owners))
        context.owned.in_use = dict(attempt.ranges)
        usable = attempt.ranges.keys() - context.installed.expired
        context.installed.unusable = frozenset(key.outbound_spi for key in record.keys) - usable
        context.installed.owes_child = record.state.lacks_keys and record.state.is_bare
        context.evidence.taken_over(record, now_ns)
        if attempt.updated_at is not None:
            context.evidence.awaits_response_ns = now_ns + _RESPONSE_NS
        if redirect.answered is None:
            context.evidence.heard_ns = None
        if taken.presumed is not None:
            self._outbox.report("client-presumed", client=context.client, gateway=attempt.owner)
        label = client_label(state.ike_sa)
        self._outbox.report("client-moved", client=context.client, gateway=attempt.owner, detail=label)
        if record.counters != attempt.record.counters:
            # The former owner was alive, and received more packets after the SAs were installed here.
            self._outbox.do(CloseWindow(client=context.client, state=state, counters=record.counters))
        self._outbox.do(
            ActivateClient(
                client=context.client,
                epoch=attempt.epoch,
                state=state,
                message_id_initiator=message_id,
                route_offset=taken.route_offset,
                stays_blocked=bool(context.installed.unusable),
                request=attempt.request,
            )
        )

    def _catch_up(self, context: ClientContext, newest: ClientRecord, now_ns: int) -> None:
        """Install a client after its response, if that was deferred or its CHILD_SAs or address changed."""
        attempt, installed = context.attempt, context.installed
        assert attempt.record is not None
        assert attempt.redirect is not None
        record = attempt.record
        # mark: newest-children-installed
        if newest.state.children != record.state.children:
            record = self._rekeyed(context, record, newest)
        state = with_endpoints(record.state, local=attempt.redirect.local, remote=attempt.redirect.remote)
        if state != installed.provisional:
            if installed.provisional is not None:
                self.uninstall(context)
            if record is newest and record is not attempt.record:
                # After `uninstall`, which may give up lanes.
                attempt.ranges = self._numbers.free_ranges(newest)
            # mark: late-install-failed
            installed.is_late = True
            self._install_sas(context, record, state, now_ns)

    # mark: late-rekey-applied
    def _rekeyed(self, context: ClientContext, record: ClientRecord, newest: ClientRecord) -> ClientRecord:
        """Return the record to install for a client that rekeyed with its owner during the redirect.

        That is `newest`, unless the IKE_SA has changed too, or a switchover lacks lanes for the new keys. An
        owner that was wrongly declared dead has normally granted such lanes. A key without a lane is replaced
        before anything is sent.
        """
        attempt = context.attempt
        ranges = self._numbers.free_ranges(newest)
        lacks_numbers = attempt.consented and len(ranges) < len(newest.keys)
        if lacks_numbers or newest.state.ike_sa.spis != record.state.ike_sa.spis:
            # This race remains open: see switchovers.py.
            self._outbox.report("handover-out-of-step", client=context.client, gateway=attempt.owner)
            return record
        self._outbox.report("handover-caught-up", client=context.client, gateway=attempt.owner)
        return newest

    def note_installed(
        self, context: ClientContext, record: ClientRecord, state: ClientState, now_ns: int
    ) -> None:
        """Remember which SAs the driver is given for a takeover."""
        context.installed.install(state)
        if ends := self._lifetimes.key_ends(record):
            self._deadlines.set(Due.EXPIRY, context, min(now_ns + WATCHED_NS, *ends.values()))
        self._contexts.note_inbound_spis(context, *(child.inbound_spi for child in state.children))
        context.attempt.record = record

    def _install_sas(
        self, context: ClientContext, record: ClientRecord, state: ClientState, now_ns: int
    ) -> None:
        """Emit `InstallClient`. `state` is the record's state with the endpoints to use on this gateway."""
        attempt = context.attempt
        self.note_installed(context, record, state, now_ns)
        ends = self._lifetimes.key_ends(record)
        expired = context.installed.expired = frozenset(spi for spi in ends if ends[spi] <= now_ns)
        self._outbox.do(
            InstallClient(
                client=context.client,
                epoch=attempt.epoch,
                state=state,
                numbers=outbound_numbers(record, attempt.ranges, expired),
                is_beside=attempt.is_deferred,
                # The driver would take the path probes of a client that roams for liveness checks.
                imports_first=attempt.consented
                or attempt.is_again
                or state.ike_sa.remote.address != record.state.ike_sa.remote.address,
            )
        )


def _end_of_repair(record: ClientRecord, attempt: TakeoverAttempt) -> int:
    """Return the message ID above all that an owner may still use if it was only cut off during a repair.

    These are the IDs of the gap, and that of its IKE daemon's next request. At a service address, the
    responses arrive here, and charon deletes the IKE_SA if one has the ID of its own next request.
    """
    first, ike_sa = record.first_untaken, record.state.ike_sa
    if first is None or attempt.with_address is None or attempt.released or attempt.redirect is None:
        return 0
    return ike_sa.message_id_initiator + 1 if first.spis == ike_sa.spis == attempt.redirect.spis else 0


def _as_presumed(record: ClientRecord, newest: ClientRecord, *, is_current: bool) -> tuple[ClientRecord, int]:
    """Return a silent client's record, with its former owner's evidence, and the IKE daemon's next ID.

    Args:
        is_current: the instance that wrote the record has released the client, and so sends no more requests.
    """
    ike_sa, first = newest.state.ike_sa, newest.first_untaken
    if first is None or first.spis != ike_sa.spis:
        first = SentRequest(spis=ike_sa.spis, message_id=ike_sa.message_id_initiator)
    source = newest if digest_of(newest.state) == digest_of(record.state) else record
    presumed = msgspec.structs.replace(
        record, last_redirect=newest.last_redirect, first_untaken=first, presumed=source.as_source()
    )
    # An owner that has only stalled may send its next request, and the response would arrive here. charon
    # deletes the IKE_SA if that has the ID of its own next request.
    return presumed, max(ike_sa.message_id_initiator, first.message_id + (not is_current))


def outbound_numbers(
    record: ClientRecord, ranges: Mapping[int, NumberRange], expired: Container[int] = ()
) -> tuple[OutboundNumbers, ...]:
    """Return the numbers with which each CHILD_SA continues in `ranges`, which are keyed by outbound SPI."""
    numbers = []
    for child in record.state.children:
        counters, has_expired = record.counters_of(child.outbound_spi), child.outbound_spi in expired
        mine = None if has_expired else ranges.get(child.outbound_spi)
        # Without a lane, both the counter and the packet limit are the ceiling, so the SA cannot send.
        ceiling = record.ceiling_of(child.outbound_spi)
        numbers.append(
            OutboundNumbers(
                outbound_spi=child.outbound_spi,
                inbound_spi=child.inbound_spi,
                sent=mine.first - 1 if mine else ceiling,
                packet_limit=mine.last if mine else ceiling,
                received=counters.received if counters else 0,
                window_bitmap=counters.window_bitmap if counters else (),
                has_expired=has_expired,
            )
        )
    return tuple(numbers)


def message_ids_for(record: ClientRecord, *, is_living: bool) -> tuple[int, ...] | None:
    """Return the message IDs to try in a redirect, or None to use the default search.

    Args:
        is_living: True in a switchover, where the owner is alive and the record is current.
    """
    known = record.state.ike_sa.message_id_initiator
    first = record.first_untaken
    if first is None or first.spis != record.state.ike_sa.spis or first.message_id >= known:
        if known and not is_living and record.state.awaiting_delete:
            # The owner's last request was that DELETE, and it was not answered.
            return (known - 1, known, known + 1)
        # In a switchover: the next ID, or the one after it if the owner has sent a request meanwhile.
        return (known, known + 1) if is_living else None
    # The owner has reserved these IDs for a switchover, or the client has missed the owner's redirect.
    untaken = range(first.message_id, min(known, first.message_id + _UNTAKEN_MAX))
    # A single ID is no reservation, but a request that the client may have answered after all.
    return tuple(untaken) if is_living and len(untaken) > 1 else (*untaken, known, known + 1)


class Removals(FailoverComponent):
    """Removes the SAs of clients that were yielded or released, and forwards their last counters."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._count = 0
        self.releasing: set[ClientId] = set()
        """The released clients whose SAs are still being deleted."""

    def __len__(self) -> int:
        """The number of removals in progress whose new owner is known."""
        return self._count

    def take_out(self, context: ClientContext, record: ClientRecord, successor: Rival) -> None:
        """Delete the SAs of `record`, this gateway's last version. `successor` will get their counters."""
        self._await_numbers(context, successor)
        self._outbox.do(RemoveClient(client=record.client, epoch=record.epoch, state=record.state))

    def release(self, record: ClientRecord) -> None:
        """Delete the SAs of a client that is released to its replicas. Its next owner is not known yet."""
        self._outbox.do(RemoveClient(client=record.client, epoch=record.epoch, state=record.state))
        self._contexts.open(record.client).installed.release(record)
        self.releasing.add(record.client)

    def removed(self, client: ClientId, counters: tuple[SaCounters, ...]) -> None:
        """Handle a finished or failed removal: send any counters to the new owner, or keep them for it."""
        self.releasing.discard(client)
        installed = self._contexts.open(client).installed
        if installed.successor is not None:
            self._close_windows(client, installed.successor, counters)
            self._count -= 1
        installed.removed(counters)

    def succeeded(self, client: ClientId, owner: Rival) -> None:
        """Send a released client's last counters to its new owner, now or when the removal has finished."""
        context = self._contexts.get(client)
        if context is None or (released := context.installed.take_released()) is None:
            return
        self._contexts.note_changed(context)
        # mark: owner-told-of-release
        if owner.epoch < released.epoch:
            # This gateway had taken the client from that owner, and no other gateway can tell it so.
            next_id = released.next_message_id
            self._notices.tell_owner(owner.gateway, client, owner.epoch, OfferOutcome.GAVE_UP, next_id)
        if released.counters is None:
            self._await_numbers(context, owner)
        else:
            self._close_windows(client, owner, released.counters)

    def _await_numbers(self, context: ClientContext, successor: Rival) -> None:
        self._count += context.installed.successor is None
        context.installed.successor = successor

    def _close_windows(self, client: ClientId, owner: Rival, counters: tuple[SaCounters, ...]) -> None:
        if counters:
            update = CounterUpdate(client=client, epoch=owner.epoch, counters=counters)
            self._notices.close_windows(owner.gateway, update)
