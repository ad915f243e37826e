"""Recovers a client whose former owner answered a rekey that the new owner knows nothing of.

A stalled gateway resumes with the client's rekey request in its receive queue, and its IKE daemon answers it.
If the client accepts that answer, it has an IKE_SA that only the former owner knows. The new owner still
forwards its ESP packets, but cannot exchange IKE messages with it.

Without a service address the former owner reclaims the client itself (conflict.py). With one it cannot,
because the address has moved. But it still replicates its record to the new owner, which therefore sends a
request on the new IKE_SA. If the client answers, the new owner reinstalls it from that record. If the client
does not answer, nothing changes.

The reverse happens if the response was lost: only the record has the new IKE_SA. The client's retransmission
could be a replay, so the old IKE_SA is probed first, also during the takeover. If the client answers there,
that IKE_SA is installed, and the IKE daemon is given the request as a new rekey.

After such a rekey of a CHILD_SA, the client deletes the old one at its new owner, and sends under keys that
only the former owner had. The IKE daemon cannot be told to create a CHILD_SA on a given IKE_SA. So the new
owner reinstalls the deleted one with random keys, and rekeys it. The client answers CHILD_SA_NOT_FOUND, and
the IKE daemon then creates a new CHILD_SA (RFC 7296 section 2.25). That would interrupt other CHILD_SAs, and
the client may have closed this one on purpose, so it is done only if none is left.

The former owner may also have answered an address update that took the client across a NAT. The client
does not repeat it, so the new owner reinstalls the client with the encapsulation in that gateway's record.
It does the same with the CHILD_SAs from a rekey that was completed there, as during a partition.
If both gateways have answered one rekey, nothing shows which answer the client has taken. Another rekey
settles that, because a client that lacks the CHILD_SA gets a new one.
"""

import msgspec

from gossipsa.core.failover.keys.numbers import TakeoverNumbers
from gossipsa.core.failover.state.attempt import TakeoverAttempt
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.client_contexts import Due
from gossipsa.core.failover.state.contact import may_contact
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.redirect import Redirect, with_endpoints
from gossipsa.core.failover.state.rekeying import Need, Rekeying
from gossipsa.core.failover.state.states import Event, State
from gossipsa.core.failover.takeover.installing import message_ids_for
from gossipsa.core.failover.takeover.reinstallations import Reinstallations
from gossipsa.core.model.effects import Report, SendIke
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import RecordCopy
from gossipsa.errors import CallerError
from gossipsa.identifiers import ClientId, Endpoint
from gossipsa.ikev2.empty_messages import is_empty
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.liveness_checks import response_to_check
from gossipsa.ikev2.message import open_message, peek_header
from gossipsa.ikev2.nat_detection import is_encapsulated
from gossipsa.ikev2.payloads import Delete
from gossipsa.ikev2.registry import ProtocolId
from gossipsa.ikev2.rekey_requests import rekey_nonces
from gossipsa.ikev2.rekey_support import refuses_child_rekeys
from gossipsa.ikev2.sa_keys import ike_keys_of
from gossipsa.ipsec.security_association import ChildSa, ClientState, IkeSa, IkeSpis

_DELETION_NS = 1_000_000_000
"""By then the IKE daemon has reported a deletion, and a client that disconnects has deleted its IKE_SA."""
_YIELDED_NS = 300_000_000
"""By then the former owner has heard of the new one. A client that is being reinstalled is not announced."""
_REFUSED_NS = 1_000_000_000
"""How often a reinstallation that has to wait is tried."""
_BEFORE_REKEY = "the client is being reinstalled with the IKE_SA from before its rekey"
NAT_CONDITIONS = 0b1111
"""The bits of `IkeSa.conditions` that an address update sets: `NatCondition`, and their summary."""


class _Probe(msgspec.Struct):
    """A request on an IKE_SA that the client may have."""

    record: ClientRecord
    """A record whose current IKE_SA is that one."""
    redirect: Redirect
    request: bytes
    """The client's unanswered request on it, if any."""
    is_answered: bool = False
    """True while the reinstallation has to wait."""


class LateRekeys(FailoverComponent):
    """Probes the IKE_SAs that former owners negotiated late, at most one for each owned client."""

    def __init__(self, shared: FailoverDependencies, *, numbers: TakeoverNumbers) -> None:
        super().__init__(shared)
        self.reinstallations = Reinstallations(shared, numbers=numbers, before=self._end_any)
        self.encapsulating: frozenset[str] = frozenset()
        """As in `RekeyTimesListed`."""
        self._rekeying = Rekeying(shared)
        self._probes: dict[ClientId, _Probe] = {}
        self._clients: dict[IkeSpis, ClientId] = {}
        """The probed client, by the IKE_SA of its probe."""
        self._deleted: dict[ClientId, tuple[ChildSa, ...]] = {}
        """The inherited CHILD_SAs that each client has just asked to delete."""
        self._updated: dict[ClientId, ClientRecord] = {}
        """The former owner's record of each client that awaits another encapsulation or other keys."""
        self._deadlines.on(Due.LATE_REKEY, self._timed_out)
        self._deadlines.on(Due.LATE_UPDATE, self._follow_update)
        self._deadlines.on(Due.ERASED, self._answer_again)

    def hear_of_record(self, context: ClientContext, record: ClientRecord, *, now_ns: int) -> None:
        """Look for an owned client's address update or IKE_SA rekey in a record with a lower epoch."""
        if _has_missed_update(context, record.state.ike_sa) or _has_later_child(context, record):
            self._updated[context.client] = record
            self._deadlines.set(Due.LATE_UPDATE, context, now_ns + _YIELDED_NS)
        is_here = self._advertised_addresses.is_address_here(context.ike_sa.local.address)
        if is_here and _has_unknown_successor(context.record.state, record.state):
            self._probe(context, record, now_ns)

    def _probe(self, context: ClientContext, record: ClientRecord, now_ns: int, request: bytes = b"") -> None:
        (local, remote), spis = _path_of(context), record.state.ike_sa.spis
        addresses = self._advertised_addresses
        if addresses.is_service_address(local.address) and not addresses.is_address_here(local.address):
            return
        probe = self._probes.get(context.client)
        if probe is not None and probe.redirect.spis == spis:
            probe.record = record
        elif probe is None and spis not in self._clients:
            try:
                redirect = Redirect(
                    with_endpoints(record.state, local=local, remote=remote),
                    local=local,
                    settings=self._settings,
                    entropy=self._entropy,
                    message_ids=message_ids_for(record, is_living=False),
                    is_at_local=True,
                    is_service_address=True,
                    paths=addresses.paths_from(local.address),
                )
            except CallerError as error:
                self._outbox.report("record-unusable", client=context.client, detail=str(error))
                return
            self._probes[context.client] = _Probe(record, redirect, request)
            self._clients[spis] = context.client
            self._send(context, now_ns)

    def path_opened(self, spis: IkeSpis, *, now_ns: int) -> None:
        """Send the probe on this IKE_SA, if one was waiting for the path to the client to open."""
        if (context := self._probed_on(spis)) is not None:
            self._send(context, now_ns)

    def _probed_on(self, spis: IkeSpis) -> ClientContext | None:
        return self._contexts.get(self._clients[spis]) if spis in self._clients else None

    def ike_received(self, spis: IkeSpis, data: bytes, *, now_ns: int) -> None:
        """Reinstall a client if the message is its response to a probe, and watch for deletions."""
        owned = self._contexts.ours(self._replicator.index.with_ike_sa(spis))
        if owned is not None and (children := _deleted_by(data, owned)):
            self._deleted[owned.client] = tuple(children)
            self._deadlines.set(Due.LATE_REKEY, owned, now_ns + _DELETION_NS)
        if (
            owned is not None
            and _may_lack_ike_sa(owned)
            and (earlier := _before_rekey(spis, data, owned.record))
        ):
            self._probe(owned, earlier, now_ns, data)
        for taking in self._contexts.listening_on(spis):
            record = taking.attempt.record if taking.state is State.REDIRECTING else None
            if record and not taking.attempt.consented and (earlier := _before_rekey(spis, data, record)):
                self._probe(taking, earlier, now_ns, data)
        context = self._probed_on(spis)
        if context is None or not self._probes[context.client].redirect.hear(data):
            return
        if context.state is State.REDIRECTING:
            self._restart_takeover(context, self._end(context), now_ns)
        else:
            # mark: reinstalled-after-late-rekey
            self._reinstall(context, now_ns)

    def _restart_takeover(self, context: ClientContext, probe: _Probe, now_ns: int) -> None:
        """Correct the copy. The takeover finds its record outdated, and begins again at once."""
        if (copy := self._store.get(context.client)) is not None:
            self._outbox.report("answer-lost", client=context.client, detail=_BEFORE_REKEY)
            record = msgspec.structs.replace(_with_sas_of(copy, probe), sequence=copy.sequence + 1)
            self._store.put(RecordCopy(record=record))
            context.attempt.request = probe.request
            self._contexts.fire(context, Event.UNANSWERED, now_ns=now_ns)

    def _timed_out(self, context: ClientContext, now_ns: int) -> None:
        deleted = self._deleted.pop(context.client, ())
        if context.client in self._probes:
            self._send(context, now_ns)
        elif deleted and context.is_ours and not context.record.state.children:
            cause = _ahead(
                context, "the client rekeyed a CHILD_SA with its former owner, and is getting a new one"
            )
            if not self.reinstallations.recreate(context, deleted, now_ns, cause=cause):
                self._deleted[context.client] = deleted
                self._deadlines.set(Due.LATE_REKEY, context, now_ns + _REFUSED_NS)

    def _send(self, context: ClientContext, now_ns: int) -> None:
        if context.client not in self._probes:
            return
        if self._probes[context.client].is_answered:
            self._reinstall(context, now_ns)
            return
        redirect = self._probes[context.client].redirect
        is_taking = context.state is State.REDIRECTING
        if context.is_ours or is_taking:
            if not may_contact(context, self._isolation, now_ns=now_ns):
                self._deadlines.set(Due.LATE_REKEY, context, now_ns + self._settings.claim_retry_ns)
                return
            _, redirect.remote = _path_of(context)
        # Once the IKE daemon has that IKE_SA, its message IDs are no longer free to use.
        is_needed = context.ike_sa.spis != redirect.spis if context.is_ours else is_taking
        sending = redirect.next_sending() if is_needed else None
        if sending is None:
            self._end(context)
            return
        requests, wait_ns = sending
        for effect in redirect.as_effects(requests):
            self._outbox.do(effect)
        self._deadlines.set(Due.LATE_REKEY, context, now_ns + wait_ns)

    def _end(self, context: ClientContext) -> _Probe:
        probe = self._probes.pop(context.client)
        del self._clients[probe.redirect.spis]
        self._deleted.pop(context.client, None)
        self._deadlines.cancel(Due.LATE_REKEY, context)
        return probe

    def _end_any(self, context: ClientContext) -> None:
        if context.client in self._probes:
            self._end(context)

    def _reinstall(self, context: ClientContext, now_ns: int) -> None:
        """Reinstall a client with the SAs of the probe that it has answered.

        As in a switchover there is no claim: the former owner would refuse it.
        """
        probe = self._probes[context.client]
        if not context.is_ours or context.ike_sa.spis == probe.redirect.spis:
            self._end(context)
            return
        if _has_unknown_successor(context.record.state, probe.record.state):
            detail = "the client rekeyed its IKE_SA with its former owner, and is being reinstalled"
            cause = Report("client-ahead", probe.record.owner, context.client, detail)
        else:
            cause = Report("answer-lost", client=context.client, detail=_BEFORE_REKEY)
        record = _with_sas_of(context.record, probe)
        attempt = TakeoverAttempt.after_late_rekey(record, probe.redirect)
        attempt.request = probe.request
        if not self._advertised_addresses.is_service_address(probe.redirect.local.address):
            attempt.with_address = None
        if not self.reinstallations.take_again(context, record, attempt, now_ns, cause=cause):
            probe.is_answered = True
            self._deadlines.set(Due.LATE_REKEY, context, now_ns + _REFUSED_NS)

    def _follow_update(self, context: ClientContext, now_ns: int) -> None:
        """Take an owned client over again, with the result of its last exchanges at the former owner."""
        last = self._updated.pop(context.client, None)
        if last is None or not context.is_ours:
            return
        if spis := _answered_twice(context.record.state, last.state):
            if self._rekeying.children(context, spis, Need.EXTRA, now_ns=now_ns):
                self._updated[context.client] = last
                self._deadlines.set(Due.LATE_UPDATE, context, now_ns + _REFUSED_NS)
            return
        theirs, has_rekeyed = last.state.ike_sa, _has_missed_rekey(context, last)
        if not (has_roamed := _has_missed_update(context, theirs)) and not has_rekeyed:
            return
        ours, address = context.record, context.ike_sa.local.address
        if not self._advertised_addresses.is_address_here(address):
            return
        if context.is_asked or self.reinstallations.why_not_reinstall(context):
            self._updated[context.client] = last
            self._deadlines.set(Due.LATE_UPDATE, context, now_ns + _YIELDED_NS)
            return
        what = "roamed across a NAT" if has_roamed else "rekeyed a CHILD_SA"
        cause = _ahead(context, f"the client {what} with its former owner, and is being reinstalled")
        if has_rekeyed:
            state = msgspec.structs.replace(ours.state, children=last.state.children)
            ours = msgspec.structs.replace(ours, state=state, keys=last.keys, counters=last.counters)
        nat = (theirs if has_roamed else context.ike_sa).conditions & NAT_CONDITIONS
        ike_sas = tuple(
            msgspec.structs.replace(each, conditions=each.conditions & ~NAT_CONDITIONS | nat)
            for each in ours.state.ike_sas
        )
        state = msgspec.structs.replace(ours.state, ike_sas=ike_sas)
        if _is_ahead(theirs, state.ike_sa):
            state = state.with_message_ids(
                initiator=state.ike_sa.message_id_initiator, responder=theirs.message_id_responder
            )
        record = msgspec.structs.replace(ours, state=state)
        attempt = self.reinstallations.attempt_for(context, record)
        attempt.heard_at(context.remote)
        self.reinstallations.take_again(context, record, attempt, now_ns, cause=cause)

    def _answer_again(self, context: ClientContext, now_ns: int) -> None:
        """Replace a response that the IKE daemon has lost. Only a check needs no reinstallation."""
        if context.state is not State.OURS or context.is_contested or (ids := context.window) is None:
            return
        if ids.ignored is None or ids.ignored != context.ike_sa.message_id_responder - 1:
            return
        is_forced = context.ike_sa.connection in self.encapsulating
        if response := response_to_check(
            ids.request, context.ike_sa, source=context.remote, forces_encapsulation=is_forced
        ):
            if ids.response and peek_header(ids.response).message_id == ids.ignored:
                response = ids.response
            ids.ignored, ids.request, ids.response = None, b"", response
            self._outbox.report("answer-lost", client=context.client)
            self._outbox.do(SendIke(source=context.ike_sa.local, destination=context.remote, data=response))
            return
        state = context.record.state.with_message_ids(
            initiator=context.ike_sa.message_id_initiator, responder=ids.ignored
        )
        children = tuple(each for each in state.children if each.inbound_spi != ids.undelivered_spi)
        state = msgspec.structs.replace(state, children=children)
        cause = Report("answer-lost", client=context.client, detail="the client is being reinstalled")
        if not self.reinstallations.reinstall(context, state, now_ns, request=ids.request, cause=cause):
            self._deadlines.set(Due.ERASED, context, now_ns + _REFUSED_NS)


def _ahead(context: ClientContext, detail: str) -> Report:
    return Report("client-ahead", client=context.client, detail=detail)


def spis_in_use(state: ClientState) -> tuple[IkeSpis, ...]:
    """Return the current IKE_SA, and also its predecessor until the client has used the current one."""
    newest = state.ike_sa
    is_used = newest.message_id_responder or any(each.ike_spis == newest.spis for each in state.children)
    return (newest.spis,) if is_used else tuple(each.spis for each in state.ike_sas[-2:])


def _path_of(context: ClientContext) -> tuple[Endpoint, Endpoint]:
    if context.is_ours:
        return context.ike_sa.local, context.remote
    assert context.attempt.redirect is not None
    return context.attempt.redirect.local, context.attempt.redirect.remote


def _may_lack_ike_sa(context: ClientContext) -> bool:
    """True if an owned client may be waiting for a response to its IKE rekey that cannot be repeated."""
    ids, taken = context.window, context.evidence.taken
    if not (ids and ids.is_restored) and (taken is None or taken.state.ike_sa.spis != context.ike_sa.spis):
        # The IKE daemon repeats its response, and the client would answer the probe all the same.
        return False
    return context.owned.is_presumed or not (ids is None or (ids.is_certain and ids.position))


def _before_rekey(spis: IkeSpis, data: bytes, record: ClientRecord) -> ClientRecord | None:
    """Return the record without its newest IKE_SA, if the client still repeats the request for that."""
    state, newest = record.state, record.state.ike_sa
    if spis == newest.spis or spis not in spis_in_use(state):
        return None
    state = msgspec.structs.replace(state, ike_sas=state.ike_sas[:-1])
    if newest.nonce_i not in rekey_nonces(data, state.ike_sa):
        return None
    state = state.with_message_ids(
        initiator=state.ike_sa.message_id_initiator, responder=peek_header(data).message_id
    )
    return msgspec.structs.replace(record, state=state)


def _deleted_by(data: bytes, context: ClientContext) -> list[ChildSa]:
    """Return the inherited CHILD_SAs that a client's request deletes, if an unseen rekey may precede it."""
    taken, ike_sa = context.evidence.taken, context.ike_sa
    if taken is None or refuses_child_rekeys(ike_sa):
        return []
    # The IKE daemon may report the deletion before the request gets here.
    inherited = {each.outbound_spi: each for each in taken.state.children}
    if any(each.outbound_spi not in inherited for each in context.record.state.children):
        return []
    try:
        header = peek_header(data)
        first = max(taken.state.ike_sa.message_id_responder + 1, ike_sa.message_id_responder - 1)
        if header.is_response or header.message_id < first or is_empty(data):
            return []
        message = open_message(data, ike_keys_of(ike_sa))
    except IkeMessageError, CallerError:
        return []
    if message.is_initiator == ike_sa.we_initiated:
        return []
    deletes = (each for each in message.payloads if isinstance(each, Delete))
    spis = {int.from_bytes(spi) for each in deletes if each.protocol == ProtocolId.ESP for spi in each.spis}
    return [each for spi, each in inherited.items() if spi in spis]


def _has_missed_update(context: ClientContext, theirs: IkeSa) -> bool:
    """True if a former owner has negotiated another encapsulation for the client's present address.

    A presumed owner yields to such a record instead (conflict.py).
    """
    taken, ours = context.evidence.taken, context.ike_sa
    if taken is None or context.owned.is_presumed or not _is_ahead(theirs, taken.state.ike_sa):
        return False
    is_same_path = (theirs.local.address, theirs.remote.address) == (
        ours.local.address,
        context.remote.address,
    )
    return is_same_path and is_encapsulated(theirs) != is_encapsulated(ours) == is_encapsulated(
        taken.state.ike_sa
    )


def _has_later_child(context: ClientContext, last: ClientRecord) -> bool:
    """True if a former owner has negotiated a CHILD_SA after the version that was taken over."""
    taken = context.evidence.taken
    if taken is None or last.version <= taken.version:
        return False
    inherited = {each.inbound_spi for each in taken.state.children}
    return any(each.inbound_spi not in inherited for each in last.state.children)


def _answered_twice(ours: ClientState, theirs: ClientState) -> list[int]:
    """Return the outbound SPIs of the CHILD_SAs for whose request the former owner has made another one."""
    answers = {each.nonce_i: each.inbound_spi for each in theirs.children if not each.we_initiated}
    return [
        it.outbound_spi for it in ours.children if answers.get(it.nonce_i, it.inbound_spi) != it.inbound_spi
    ]


def _has_missed_rekey(context: ClientContext, last: ClientRecord) -> bool:
    """True if a former owner has replaced all the CHILD_SAs that the client was taken over with."""
    taken, ours, theirs = context.evidence.taken, context.record.state, last.state
    if taken is None or last.version <= taken.version:
        # A still earlier owner has other keys too, but older ones.
        return False
    if context.owned.is_presumed or ours.ike_sa.spis != theirs.ike_sa.spis:
        return False
    inherited, current, newer = (
        {it.inbound_spi for it in each.children} for each in (taken.state, ours, theirs)
    )
    is_replaced = bool(newer) and current == inherited and newer.isdisjoint(current)
    has_parent = all(each.ike_spis == ours.ike_sa.spis for each in theirs.children)
    return is_replaced and has_parent and _is_ahead(theirs.ike_sa, taken.state.ike_sa)


def _is_ahead(one: IkeSa, other: IkeSa) -> bool:
    """True if `one` is the same IKE_SA as `other`, after further requests of the client."""
    return one.spis == other.spis and one.message_id_responder > other.message_id_responder


def _has_unknown_successor(ours: ClientState, theirs: ClientState) -> bool:
    """True if both states are of one connection, and `ours` never had the current IKE_SA of `theirs`."""
    return theirs.shares_ike_sa(ours) and all(each.spis != theirs.ike_sa.spis for each in ours.ike_sas)


def _with_sas_of(ours: ClientRecord, probe: _Probe) -> ClientRecord:
    """Return this gateway's record with the former owner's SAs, and the higher ceilings and counters."""
    theirs, redirect = probe.record, probe.redirect
    state = with_endpoints(theirs.state, local=redirect.local, remote=redirect.remote).with_message_ids(
        initiator=redirect.next_message_id, responder=theirs.state.ike_sa.message_id_responder
    )
    merged = msgspec.structs.replace(
        ours, state=state, keys=theirs.keys, last_redirect=redirect.answered, first_untaken=None
    )
    ceilings = {key.outbound_spi: key.ceiling for key in ours.keys}
    return merged.with_ceilings(ceilings).with_counters(theirs.counters)
