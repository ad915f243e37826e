"""Handles the cleartext messages that precede a session: introductions, stranger notices and trust lists.

They only decide with whom, and at which endpoint, a handshake is attempted. The handshake authenticates the
other gateway.
"""

from gossipsa.core.membership_changes import MembershipChanges
from gossipsa.core.mesh.contacts import Contacts
from gossipsa.core.mesh.introductions import Answered, AttemptKind, Introductions
from gossipsa.core.mesh.mesh_message import OfferTrust
from gossipsa.core.mesh.mesh_port import MeshPort, whence
from gossipsa.core.mesh.mesh_view import MeshView
from gossipsa.core.mesh.trust_keeper import TrustKeeper
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.swim.swim import Swim
from gossipsa.identifiers import Endpoint, GatewayName
from gossipsa.wire import introduction
from gossipsa.wire.introduction import IntroductionError
from gossipsa.wire.keyring import Keyring
from gossipsa.wire.sessions import Channel, Sessions

_TRUST_WAIT_NS = 500_000_000
_UNSEALED = tuple(
    bytes((introduction.UNSEALED, kind))
    for kind in (introduction.INTRODUCTION, introduction.ANSWER, introduction.STRANGER, introduction.TRUST)
)


def is_unsealed(data: bytes) -> bool:
    """Return True for the cleartext messages that may be sent without a session."""
    return data[:2] in _UNSEALED


class FirstContact:
    """Acts on introductions: repeats a pending handshake, and joins the mesh through seeds that answer."""

    def __init__(
        self,
        *,
        keyring: Keyring,
        sessions: Sessions,
        introductions: Introductions,
        contacts: Contacts,
        trust: TrustKeeper,
        swim: Swim,
        mesh: MeshView,
        port: MeshPort,
        membership: MembershipChanges,
        outbox: Outbox,
    ) -> None:
        self._keyring = keyring
        self._sessions = sessions
        self._introductions = introductions
        self._contacts = contacts
        self._trust = trust
        self._swim = swim
        self._mesh = mesh
        self._port = port
        self._membership = membership
        self._outbox = outbox
        # For each postponed join: the awaited trust list version, and the deadline.
        self._joins: dict[GatewayName, tuple[int, int]] = {}

    def tick(self, *, now_ns: int) -> None:
        """Send the introductions that are due."""
        if not self._port.is_silent:
            self._introductions.tick(joined=self._swim.joined, is_live=self._mesh.is_live, now_ns=now_ns)

    def next_deadline_ns(self) -> int | None:
        """Return when the wait for a trust list ends. `Introductions` has its own deadlines."""
        return min(due_ns for _, due_ns in self._joins.values()) if self._joins else None

    def finish(self, *, now_ns: int) -> None:
        """End a run: start the postponed joins whose trust list has arrived, or whose wait has ended."""
        if not self._joins:
            return
        for name, (version, due_ns) in tuple(self._joins.items()):
            if self._keyring.trust.version >= version or now_ns >= due_ns:
                del self._joins[name]
                self._membership.join(name, now_ns=now_ns)

    def hear(self, data: bytes, source: Endpoint | None, *, now_ns: int) -> None:
        """Handle a message for which `is_unsealed` is true. `source` is None if it came over TCP."""
        try:
            self._hear(data, source, now_ns)
        except IntroductionError as error:
            self._outbox.report("message-refused", detail=f"{error}, {whence(source)}")

    def _hear(self, data: bytes, source: Endpoint | None, now_ns: int) -> None:
        """Dispatch a cleartext message. Raises `IntroductionError` if it is invalid."""
        channel = Channel.STREAM if source is None else Channel.DATAGRAM
        match data[1]:
            case introduction.INTRODUCTION:
                heard = self._introductions.hear_introduction(data, source, now_ns=now_ns)
                if heard is not None and heard[0].is_admitted:
                    met, there = heard
                    self._met(met.identity.name, there)
                    self._resend_hello(met.identity.name, there, channel, now_ns)
            case introduction.ANSWER:
                answered = self._introductions.hear_answer(data, source, now_ns=now_ns)
                if answered is not None:
                    self._met(answered.name, answered.endpoint)
                    if answered.kind is not AttemptKind.ONCE:
                        self._join_with_trust(answered, channel, now_ns)
                    self._resend_hello(answered.name, answered.endpoint, channel, now_ns)
            case introduction.STRANGER if source is not None:
                name = self._sessions.greeted(introduction.ephemeral_of_notice(data))
                if name is not None:
                    self._introductions.introduce(source, now_ns=now_ns)
                    self.tick(now_ns=now_ns)
            case introduction.TRUST:
                self._trust.hear_unsealed(data[2:], now_ns=now_ns)
            case _:
                raise IntroductionError("this kind of notice is not allowed over TCP")

    def _met(self, name: GatewayName, there: Endpoint) -> None:
        """Record that a gateway's mesh identity was presented from an endpoint, not yet authenticated."""
        self._contacts.introduced(name, there)
        self._swim.readmit(name)

    def _join_with_trust(self, answered: Answered, channel: Channel, now_ns: int) -> None:
        """Join through a gateway that answered, but first fetch its trust list if that is newer.

        This avoids trusting a gateway that was revoked while this one was down. The announced version is not
        authenticated, so the wait is short.
        """
        version = self._keyring.trust.version
        if answered.trust_version <= version:
            self._membership.join(answered.name, now_ns=now_ns)
        elif answered.name not in self._joins:
            self._joins[answered.name] = (answered.trust_version, now_ns + _TRUST_WAIT_NS)
            self._port.seal(answered.name, OfferTrust(version=version), channel, now_ns=now_ns)

    def _resend_hello(self, name: GatewayName, there: Endpoint, channel: Channel, now_ns: int) -> None:
        """Resend a pending handshake hello to the endpoint, and over the channel, that just worked."""
        outgoing = self._sessions.greet_again(name, channel=channel, now_ns=now_ns)
        self._port.emit(outgoing, there, now_ns=now_ns)
