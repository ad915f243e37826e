"""The standby role (section 12): probes a dead owner's IKE daemon, claims its clients and redirects them."""

from dataclasses import dataclass, field
from enum import Enum, auto
from itertools import takewhile

from examples.observer.kinds import Message, State
from examples.observer.standby.link import GAVE_UP, Link
from examples.observer.standby.owner import Owner
from examples.observer.standby.records import (
    ClaimAnswer,
    ClientClaim,
    Epoch,
    Instance,
    PackedEndpoint,
    Record,
    Version,
    epoch_above,
)
from examples.observer.standby.redirect import Redirect, probe
from examples.observer.standby.replica import Copy, Replica

GRANTED, OWNER_ALIVE, OUTBID = 1, 2, 3
_PROBE_S, _PROBE_WAIT_S, _VETO_S = 0.06, 0.15, 1.5
_TURN_S, _CLAIM_WAIT_S, _CLAIM_RETRY_S, _RETRY_S = 0.25, 0.15, 0.1, 30.0


class Step(Enum):
    WAITING = auto()
    """This also stands for the specification's states `yielded` and `held`, which only wait longer."""
    CLAIMING = auto()
    REDIRECTING = auto()


@dataclass
class Takeover:
    base: Record
    """The record when the takeover began."""
    epoch: Epoch
    """The highest epoch that this gateway has claimed or granted."""
    due_s: float
    step: Step = Step.WAITING
    rival: Instance | None = None
    """The standby to which this gateway has yielded."""
    asked: set[str] = field(default_factory=set)
    blocks: dict[int, range] = field(default_factory=dict)
    redirect: Redirect | None = None


@dataclass
class _Probing:
    """The liveness probes to one gateway's IKE daemon."""

    spi: bytes
    silent_s: float
    """When the IKE daemon counts as dead, unless it answers first."""
    due_s: float = 0.0


class Takeovers:
    def __init__(self, link: Link, replica: Replica, owner: Owner) -> None:
        self._link, self._replica, self._owner = link, replica, owner
        self._running: dict[bytes, Takeover] = {}
        self._redirected: dict[bytes, bytes] = {}
        """Client IDs by the SPIs of their IKE_SAs."""
        self._probing: dict[str, _Probing] = {}

    def tick(self) -> None:
        self._probe()
        for client, copy in self._replica.copies.items():
            takeover = self._running.get(client)
            if takeover is None and self._is_orphan(copy):
                takeover = self._begin(copy.record)
            if takeover is None:
                continue
            if takeover.rival and self._link.live(takeover.rival.gateway) != takeover.rival:
                self._wait(takeover, self._turn_s(copy.record))
            if self._link.now_s >= takeover.due_s:
                self._time_out(takeover, copy)
        self.end_obsolete()

    def end_obsolete(self) -> None:
        """End the takeovers whose record has changed, or whose owner is alive after all."""
        for client, takeover in tuple(self._running.items()):
            base, copy = takeover.base, self._replica.copies.get(client)
            if copy and _sas(copy.record) == _sas(base):
                is_back = self._link.state(base.owner) == State.ALIVE and not copy.is_released
                if not is_back or takeover.step is Step.REDIRECTING:
                    continue
            del self._running[client]
            self._redirected.pop(b"".join(base.ike_sa.spis), None)
            if takeover.redirect is not None:
                # The client may have followed the redirect, so its owner has to reclaim it.
                answer = (client, base.epoch, GAVE_UP, takeover.redirect.expected)
                self._link.add((copy.record if copy else base).owner, Message.ANSWER_OFFERS, answer)

    # Liveness probes

    def _probe(self) -> None:
        link, owners = self._link, {copy.record.owner for copy in self._replica.copies.values()}
        doubted = [name for name in owners if link.state(name) in (State.SUSPECT, State.FAILED)]
        self._probing = {name: self._probing.get(name) or self._start_probing(name) for name in doubted}
        for name, probing in self._probing.items():
            if probing.due_s <= link.now_s < probing.silent_s:
                probing.due_s = link.now_s + _PROBE_S
                for address in link.metadata(name).ike_addresses:
                    link.send_ike(PackedEndpoint(address, link.local.port), probe(probing.spi, link.draw))

    def _start_probing(self, name: str) -> _Probing:
        link = self._link
        can_probe = len(link.local.address) in map(len, link.metadata(name).ike_addresses)
        wait_s = 2 * link.round_trip_s(name) + _PROBE_WAIT_S if can_probe else float("inf")
        return _Probing(link.draw(8), link.now_s + wait_s)

    def hear_probe_response(self, spi: bytes) -> None:
        for probing in self._probing.values():
            if probing.spi == spi:
                probing.silent_s = self._link.now_s + _VETO_S

    def _is_silent(self, name: str) -> bool:
        return name in self._probing and self._link.now_s >= self._probing[name].silent_s

    def _is_orphan(self, copy: Copy) -> bool:
        owner = copy.record.owner
        return copy.is_released or (self._link.state(owner) == State.FAILED and self._is_silent(owner))

    # This gateway's takeovers

    def _begin(self, record: Record) -> Takeover:
        self._running[record.client] = Takeover(record, record.epoch, self._link.now_s + self._turn_s(record))
        return self._running[record.client]

    def _turn_s(self, record: Record) -> float:
        """Return how long to wait for the live replicas that the record lists before this one."""
        link = self._link
        nearer = takewhile(lambda each: each != link.me, record.replicas)
        live = [each.gateway for each in nearer if link.live(each.gateway) == each]
        return sum(2 * link.round_trip_s(name) + _TURN_S for name in live)

    def _wait(self, takeover: Takeover, wait_s: float, *, rival: Instance | None = None) -> None:
        takeover.step, takeover.due_s, takeover.rival = Step.WAITING, self._link.now_s + wait_s, rival

    def _time_out(self, takeover: Takeover, copy: Copy) -> None:
        if takeover.step is not Step.WAITING:
            self._redirect(takeover, copy.record)
        elif self._is_orphan(copy) and not copy.obstacle:
            self._claim(takeover, copy)

    def _claim(self, takeover: Takeover, copy: Copy) -> None:
        link, record = self._link, copy.record
        takeover.blocks = {key.outbound_spi: block for key in record.keys if (block := copy.first_block(key))}
        if len(takeover.blocks) < len(record.keys):
            return
        takeover.step, takeover.rival = Step.CLAIMING, None
        takeover.epoch = epoch_above(takeover.epoch, link.me.boot)
        takeover.asked = {each.gateway for each in record.replicas if link.live(each.gateway)}
        ceilings = [(spi, block[-1]) for spi, block in takeover.blocks.items()]
        for name in takeover.asked:
            link.add(name, Message.CLAIM, (record.client, takeover.epoch, ceilings), head=(record.owner,))
        waits_s = (2 * link.round_trip_s(name) + _CLAIM_WAIT_S for name in takeover.asked)
        takeover.due_s = link.now_s + max(waits_s, default=0.0)

    def hear_answer(self, sender: Instance, answer: ClaimAnswer) -> None:
        takeover = self._running.get(answer.client)
        if takeover is None or takeover.step is not Step.CLAIMING or takeover.epoch != answer.claimed:
            return
        takeover.asked.discard(sender.gateway)
        if answer.verdict == OWNER_ALIVE:
            self._wait(takeover, _CLAIM_RETRY_S)
        elif answer.verdict == OUTBID:
            takeover.epoch = max(takeover.epoch, answer.known)
            self._wait(takeover, _RETRY_S, rival=sender)
        elif not takeover.asked:
            self._redirect(takeover, self._replica.copies[answer.client].record)

    def _redirect(self, takeover: Takeover, record: Record) -> None:
        """Send the next round of requests. After the last one, let the other replicas try."""
        link = self._link
        takeover.redirect = takeover.redirect or Redirect(record, link.local, link.draw)
        if takeover.step is Step.CLAIMING:
            takeover.step, takeover.redirect.rounds = Step.REDIRECTING, 0
            self._redirected[b"".join(record.ike_sa.spis)] = record.client
        if sending := takeover.redirect.next_round():
            takeover.due_s = link.now_s + sending[1]
            for request in sending[0]:
                link.send_ike(record.ike_sa.remote, request)
            return
        link.report(record, "did not confirm the redirect")
        self._wait(takeover, _RETRY_S)
        for name in filter(link.live, (each.gateway for each in record.replicas)):
            link.add(name, Message.END_CLAIMS, Version(record.client, takeover.epoch, 0))

    def hear_ike(self, message: bytes) -> None:
        """Commit a takeover if this message confirms its redirect (rule R7)."""
        client = self._redirected.get(message[:16], b"")
        takeover = self._running.get(client)
        if takeover is None or takeover.redirect is None or takeover.step is not Step.REDIRECTING:
            return
        expected = takeover.redirect.expected
        if takeover.redirect.hear(message):
            del self._running[client], self._redirected[message[:16]]
            copy = self._replica.copies.pop(client)
            self._owner.own(copy, takeover.epoch, takeover.blocks, takeover.redirect)
        elif takeover.redirect.expected > expected:
            takeover.due_s = self._link.now_s

    # Other standbys' claims

    def judge(self, sender: Instance, owner: str, claim: ClientClaim) -> tuple[int, Epoch]:
        """Return the verdict on a claim, and the highest known epoch: the table in section 12.5."""
        link, copy = self._link, self._replica.copies.get(claim.client)
        if served := self._owner.served.get(claim.client):
            link.add(sender.gateway, Message.ANNOUNCE_OWNERSHIP, served.record.ownership)
            return OWNER_ALIVE, served.record.epoch
        if claim.epoch.boot != sender.boot:
            return OUTBID, claim.epoch
        if copy is None:
            return GRANTED, claim.epoch
        record = copy.record
        if record.epoch >= claim.epoch:
            return OUTBID, record.epoch
        if record.owner != sender.gateway and not copy.is_released:
            is_unprobed = record.owner != owner and not self._is_orphan(copy)
            if link.state(record.owner) == State.ALIVE or is_unprobed:
                return OWNER_ALIVE, record.epoch
        takeover = self._running.get(claim.client) or self._begin(record)
        is_contested = takeover.step is Step.CLAIMING or takeover.rival not in (None, sender)
        if takeover.step is Step.REDIRECTING or (is_contested and takeover.epoch > claim.epoch):
            return OUTBID, takeover.epoch
        copy.record = record.with_ceilings(dict(claim.ceilings))
        takeover.epoch = max(takeover.epoch, claim.epoch)
        self._wait(takeover, _RETRY_S, rival=sender)
        link.report(record, f"left to {sender.gateway}")
        return GRANTED, claim.epoch

    def hear_end(self, sender: Instance, version: Version) -> None:
        takeover = self._running.get(version.client)
        if takeover is not None and takeover.rival == sender:
            self._wait(takeover, self._turn_s(takeover.base))


def _sas(record: Record) -> object:
    """The parts of a record on which a takeover's blocks and redirect depend."""
    return record.epoch, record.ike_sa.spis, record.state.children, [key[:2] for key in record.keys]
