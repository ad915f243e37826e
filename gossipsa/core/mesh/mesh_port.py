"""The core's mesh port: encrypts outgoing messages, and lets only authenticated messages in."""

import contextlib

from gossipsa.core.mesh.contacts import Contacts
from gossipsa.core.mesh.introductions import Introductions
from gossipsa.core.mesh.mesh_message import Gossip, MeshMessage
from gossipsa.core.mesh.mesh_view import MeshView
from gossipsa.core.mesh.message_codec import read_message, write_message
from gossipsa.core.mesh.rare_report import RareReport
from gossipsa.core.model.effects import CloseStream, SendDatagram, SendFrame
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.swim.swim import Swim
from gossipsa.identifiers import BootId, Endpoint, GatewayInstance, GatewayName
from gossipsa.status import RefusalStatus
from gossipsa.wire.channel import UNEXPECTED_WELCOME
from gossipsa.wire.codec import MessageDecodeError, encode
from gossipsa.wire.handshake import is_handshake, is_hello
from gossipsa.wire.hybrid import is_key_share
from gossipsa.wire.introduction import INTRODUCTION_BYTES, IntroductionError, trust_datagram
from gossipsa.wire.keyring import Keyring
from gossipsa.wire.sessions import (
    STRANGER_REASON,
    Channel,
    MessageTooLongError,
    Outgoing,
    SealError,
    Sessions,
)


class MeshPort:
    """Sends and receives over sessions, finds each gateway's endpoint, and has unknown gateways
    introduced."""

    def __init__(
        self,
        *,
        keyring: Keyring,
        sessions: Sessions,
        introductions: Introductions,
        contacts: Contacts,
        swim: Swim,
        mesh: MeshView,
        outbox: Outbox,
    ) -> None:
        self._keyring = keyring
        self._sessions = sessions
        self._introductions = introductions
        self._contacts = contacts
        self._swim = swim
        self._mesh = mesh
        self._outbox = outbox
        self._is_silent = False
        self._skipped = RareReport("messages-skipped", outbox)

    @property
    def is_silent(self) -> bool:
        """True once another host has taken this gateway's name. The port is then no longer used."""
        return self._is_silent

    def refusals(self, *, now_ns: int) -> tuple[RefusalStatus, ...]:
        """Return the recent refusals of mesh identities at first contact."""
        return self._introductions.refusals.recent(now_ns=now_ns)

    def is_hybrid(self, name: GatewayName, *, now_ns: int) -> bool | None:
        """Return whether the session with a gateway used ML-KEM; None if there is no session."""
        return self._sessions.is_hybrid(name, now_ns=now_ns)

    def is_older(self, name: GatewayName, *, now_ns: int) -> bool:
        """True if a gateway lacks a procedure of this release."""
        return self._sessions.is_older(name, now_ns=now_ns)

    def fall_silent(self) -> None:
        self._introductions.stop()
        self._is_silent = True

    def hear(
        self, data: bytes, source: Endpoint | None, *, now_ns: int
    ) -> tuple[GatewayInstance, MeshMessage] | None:
        """Authenticate, decrypt and decode data from the network.

        Args:
            source: the source of the UDP packet; None if the data came over TCP.

        Returns:
            The sender and its message; None for a handshake, an unknown message or refused data.
        """
        channel = Channel.STREAM if source is None else Channel.DATAGRAM
        try:
            # A key share counts as a hello, so that ML-KEM adds nothing to the cost of a flood.
            is_limited = is_hello(data) or is_key_share(data)
            if is_limited and not self._introductions.admits_hello(channel, now_ns=now_ns):
                raise SealError("too many hellos")
            opened, answers = self._sessions.open(data, channel=channel, now_ns=now_ns)
        except SealError as error:
            self._refuse(data, source, error, now_ns)
            return None
        if answers:
            self.emit(answers, source, now_ns=now_ns)
        if opened is None:
            return None
        sender = opened.sender
        if sender.boot == self._sessions.boot_of(sender.gateway, now_ns=now_ns):
            if source is None:
                self._contacts.heard_over_stream(sender)
            else:
                self._contacts.heard(sender, source)
                self._introductions.acquainted(source)
        try:
            message, skipped = read_message(opened.payload)
        except MessageDecodeError as error:
            self._outbox.report("message-refused", gateway=sender.gateway, detail=f"malformed: {error}")
            return None
        if skipped:
            self._skipped.count(sender.gateway, skipped, now_ns=now_ns)
        if not isinstance(message, Gossip):
            # SWIM notes by itself that the sender of a gossip packet is reachable.
            self._swim.reached(sender.gateway, now_ns=now_ns, boot=sender.boot)
        return None if message is None else (sender, message)

    def seal(self, to: GatewayName, message: MeshMessage, channel: Channel, *, now_ns: int) -> None:
        """Encrypt and send a message, or queue it until there is a session."""
        if self._is_silent:
            return
        if to not in self._keyring:
            # Only the gateway's name and endpoint are known, from gossip. Get its identity first.
            endpoint = self.endpoint_of(to)
            if endpoint is not None:
                self._introductions.introduce(endpoint, now_ns=now_ns)
            return
        try:
            outgoing = self._sessions.seal(to, write_message(message), channel=channel, now_ns=now_ns)
        except MessageTooLongError as error:
            self._outbox.report("message-too-long", gateway=to, detail=str(error))
            return
        self.emit(outgoing, None, now_ns=now_ns)

    def emit(self, outgoing: tuple[Outgoing, ...], source: Endpoint | None, *, now_ns: int) -> None:
        """Emit the effects that send session output. UDP replies go to `source`, if it is given."""
        for message in outgoing:
            if message.channel is Channel.DATAGRAM:
                destination = source or self.endpoint_of(message.to)
                if destination is not None:
                    self._outbox.do(SendDatagram(destination=destination, data=message.data))
            elif is_handshake(message.data):
                for place in self._contacts.endpoints(message.to, self._swim.place(message.to)):
                    self._outbox.do(SendFrame(to=None, destination=place, data=message.data))
                    if is_hello(message.data) and not self._mesh.is_live(message.to):
                        # A gateway that does not know this one cannot send its notice over TCP.
                        self._introductions.introduce(place, now_ns=now_ns)
            else:
                destination = self.endpoint_of(message.to)
                if destination is not None:
                    self._outbox.do(SendFrame(to=message.to, destination=destination, data=message.data))

    def endpoint_of(self, name: GatewayName) -> Endpoint | None:
        """Return a gateway's endpoint, if it is known."""
        return self._contacts.endpoint(name, self._swim.place(name))

    def move_to(self, own: Endpoint, *, now_ns: int) -> None:
        """Announce this gateway's new mesh endpoint, so that other gateways reconnect to it."""
        self._introductions.move_to(own)
        self._swim.move_to(own, now_ns=now_ns)
        self._outbox.report("mesh-address-changed", detail=f"this gateway's mesh address is now {own}")

    def show_trust(self, name: GatewayName) -> None:
        """Send the trust list to an expelled gateway, if it fits into one packet.

        Without the list, that gateway would consider this one dead.
        """
        endpoint, data = self.endpoint_of(name), trust_datagram(encode(self._keyring.trust))
        if endpoint is not None and len(data) <= INTRODUCTION_BYTES and not self._is_silent:
            self._outbox.do(SendDatagram(destination=endpoint, data=data))

    def forget(self, name: GatewayName) -> None:
        """Drop the sessions, endpoints and TCP connection of a gateway that is no longer a member."""
        self._sessions.forget(name)
        self._contacts.forget(name)
        self._skipped.forget(name)
        self._outbox.do(CloseStream(to=name))

    def forget_boot(self, name: GatewayName, boot: BootId) -> None:
        """Drop the session with the instance that lost a name clash, so that messages go to the other."""
        self._sessions.forget_boot(name, boot)

    def supersede_boot(self, name: GatewayName, boot: BootId) -> None:
        """Stop sending to a restarted gateway's old instance. Messages wait for a session with the new
        one."""
        self._sessions.supersede_boot(name, boot)

    def _refuse(self, data: bytes, source: Endpoint | None, error: SealError, now_ns: int) -> None:
        if error.reason == STRANGER_REASON and source is not None:
            # The sender knows this gateway, but is unknown here. Ask it to introduce itself.
            with contextlib.suppress(IntroductionError):
                self._introductions.answer_stranger(data, source, now_ns=now_ns)
        # Hellos are retransmitted until answered, so duplicate welcomes are normal at every start.
        event = "welcome-unexpected" if error.reason == UNEXPECTED_WELCOME else "message-refused"
        self._outbox.report(event, detail=f"{error}, {whence(source)}")


def whence(source: Endpoint | None) -> str:
    """Describe the origin of unauthenticated data, for an event's detail."""
    return f"over UDP from {source}" if source is not None else "over TCP"
