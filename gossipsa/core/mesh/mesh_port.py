"""The mesh as the core speaks on it: everything that leaves is sealed, and only what opens gets in."""

from __future__ import annotations

import contextlib
from functools import partial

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
from gossipsa.wire.channel import UNEXPECTED_WELCOME
from gossipsa.wire.codec import MessageDecodeError, encode
from gossipsa.wire.handshake import is_handshake, is_hello
from gossipsa.wire.introduction import INTRODUCTION_BYTES, IntroductionError, trust_datagram
from gossipsa.wire.keyring import Keyring
from gossipsa.wire.levels import NotAtLevelError
from gossipsa.wire.sessions import (
    STRANGER_REASON,
    Channel,
    MessageTooLongError,
    Outgoing,
    SealError,
    Sessions,
)


class MeshPort:
    """Seals messages and opens them; finds where a gateway is, and has strangers introduced."""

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
        mesh.learn_levels(sessions.level)
        self._skipped = RareReport("messages-skipped", outbox)
        self._withheld = RareReport("message-withheld", outbox)

    @property
    def is_silent(self) -> bool:
        """True once another host has our name: nothing is said in it, and nothing heard is for us."""
        return self._is_silent

    def fall_silent(self) -> None:
        self._introductions.stop()
        self._is_silent = True

    def hear(
        self, data: bytes, source: Endpoint | None, *, now_ns: int
    ) -> tuple[GatewayInstance, MeshMessage] | None:
        """Opens what came from the network.

        Args:
            source: where a datagram came from; None if it came over a stream.

        Returns:
            Who sent which message; None if it was none, and was refused or belongs to a handshake.
        """
        channel = Channel.STREAM if source is None else Channel.DATAGRAM
        try:
            if is_hello(data) and not self._introductions.admits_hello(data, channel, now_ns=now_ns):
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
            # Of gossip it takes note itself.
            self._swim.reached(sender.gateway, now_ns=now_ns, boot=sender.boot)
        return None if message is None else (sender, message)

    def seal(self, to: GatewayName, message: MeshMessage, channel: Channel, *, now_ns: int) -> None:
        """Sends a message, or keeps it until there is a session."""
        if self._is_silent:
            return
        if to not in self._keyring:
            # Known from others, by name and address only: it has to show its identity first.
            endpoint = self.endpoint_of(to)
            if endpoint is not None:
                self._introductions.call(endpoint, now_ns=now_ns)
            return
        try:
            payload = partial(write_message, message)
            outgoing = self._sessions.seal(to, payload, channel=channel, now_ns=now_ns)
        except NotAtLevelError as error:
            self._withheld.count(to, 1, detail=str(error), now_ns=now_ns)
            return
        except MessageTooLongError as error:
            self._outbox.report("message-too-long", gateway=to, detail=str(error))
            return
        self.emit(outgoing, None, now_ns=now_ns)

    def emit(self, outgoing: tuple[Outgoing, ...], source: Endpoint | None, *, now_ns: int) -> None:
        """Sends what was sealed; datagrams in answer to one go to where that came from."""
        for message in outgoing:
            if message.channel is Channel.DATAGRAM:
                destination = source or self.endpoint_of(message.to)
                if destination is not None:
                    self._outbox.do(SendDatagram(destination=destination, data=message.data))
            elif is_handshake(message.data):
                for place in self._contacts.endpoints(message.to, self._swim.place(message.to)):
                    self._outbox.do(SendFrame(to=None, destination=place, data=message.data))
                    if is_hello(message.data) and not self._mesh.is_live(message.to):
                        # Whoever does not know us cannot say so over a stream.
                        self._introductions.call(place, now_ns=now_ns)
            else:
                destination = self.endpoint_of(message.to)
                if destination is not None:
                    self._outbox.do(SendFrame(to=message.to, destination=destination, data=message.data))

    def endpoint_of(self, name: GatewayName) -> Endpoint | None:
        """Where a gateway is reached, if that is known."""
        return self._contacts.endpoint(name, self._swim.place(name))

    def move_to(self, own: Endpoint, *, now_ns: int) -> None:
        """This gateway is reached elsewhere: everybody is told, and partners over streams made anew."""
        self._introductions.move_to(own)
        self._swim.move_to(own, now_ns=now_ns)
        self._outbox.report("mesh-address-changed", detail=f"this gateway's mesh address is now {own}")

    def show_trust(self, name: GatewayName) -> None:
        """A gateway is expelled, and would take us for dead: it hears why, if that fits into a datagram."""
        endpoint, data = self.endpoint_of(name), trust_datagram(encode(self._keyring.trust))
        if endpoint is not None and len(data) <= INTRODUCTION_BYTES and not self._is_silent:
            self._outbox.do(SendDatagram(destination=endpoint, data=data))

    def forget(self, name: GatewayName) -> None:
        """A gateway is none of ours any more."""
        self._sessions.forget(name)
        self._contacts.forget(name)
        self._skipped.forget(name)
        self._withheld.forget(name)
        self._outbox.do(CloseStream(to=name))

    def forget_boot(self, name: GatewayName, boot: BootId) -> None:
        """One of two hosts of this name is silent from now on: what we say is for the other one."""
        self._sessions.forget_boot(name, boot)

    def supersede_boot(self, name: GatewayName, boot: BootId) -> None:
        """A gateway restarted: what is said to it waits for a session with its new boot, if there is none."""
        self._sessions.supersede_boot(name, boot)

    def _refuse(self, data: bytes, source: Endpoint | None, error: SealError, now_ns: int) -> None:
        if error.reason == STRANGER_REASON and source is not None:
            # It knows us, and we have forgotten it, or never knew it: ask it to introduce itself.
            with contextlib.suppress(IntroductionError):
                self._introductions.answer_stranger(data, source, now_ns=now_ns)
        # Greetings are repeated until they are answered, so that each healthy start has answers too many.
        event = "welcome-unexpected" if error.reason == UNEXPECTED_WELCOME else "message-refused"
        self._outbox.report(event, detail=f"{error}, {whence(source)}")


def whence(source: Endpoint | None) -> str:
    """For reports: where something came from that has no sender."""
    return f"over UDP from {source}" if source is not None else "over TCP"
