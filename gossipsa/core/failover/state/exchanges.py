"""Follows the IKE exchanges of owned clients, to tell whether a rekey may be in flight.

gossipsa sees the messages that arrive, but of the IKE daemon's requests only the message IDs. So any
unanswered request may be a rekey. A rekey lasts until the INFORMATIONAL exchange that deletes the old SA.

charon reports a new client before it sends the last IKE_AUTH response, which can also be lost. A handshake
therefore lasts until the client's first ESP packet or next exchange.

Headers are not authenticated here. A forged one can change, by seconds, when a planned move starts, and
whether its client is then contacted.
"""

from collections.abc import Collection, Iterator

import msgspec

from gossipsa.core.model.record import ClientRecord, received_by
from gossipsa.identifiers import IpAddress
from gossipsa.ikev2.header import Header
from gossipsa.ikev2.registry import ExchangeType
from gossipsa.ipsec.security_association import IkeSa, IkeSpis

_OPEN_NS = 5_000_000_000
"""How long an unfinished exchange counts. strongSwan retransmits a lost message after 4 s."""
_RETRANSMITTED_NS = 600_000_000_000
"""How long an unanswered request is remembered. By default, charon gives it up after 165 s."""
_AFTER_HANDSHAKE = (ExchangeType.CREATE_CHILD_SA, ExchangeType.INFORMATIONAL)


class _Recent(msgspec.Struct, gc=False):
    """The last exchanges on one IKE_SA."""

    local: IpAddress
    until_ns: int = 0
    asked: int = -1
    """The message ID of the IKE daemon's last request."""
    asked_ns: int = 0
    expected: int | None = None
    """The ID that it should have had. None if its response may have come while gossipsa was not running."""
    answered: int = -1
    """That of the client's last response, which can arrive before the report of its request."""
    client_rekeys_until_ns: int = 0
    """A refused rekey and an additional CHILD_SA end without an INFORMATIONAL exchange."""
    gateway_rekeys: bool = False
    connects_until_ns: int = 0

    def is_open(self, asked_by_ns: int, now_ns: int) -> bool:
        is_unanswered = self.answered < self.asked and self.asked_ns <= asked_by_ns
        return now_ns < (
            self.until_ns if is_unanswered or self.gateway_rekeys else self.client_rekeys_until_ns
        )


class Exchanges:
    """The exchanges of the last few seconds, by IKE_SA."""

    def __init__(self) -> None:
        self._recent: dict[IkeSpis, _Recent] = {}

    def connected(self, ike_sa: IkeSa, *, now_ns: int) -> None:
        self._touch(ike_sa.spis, ike_sa.local.address, now_ns).connects_until_ns = now_ns + _OPEN_NS

    def reported(self, before: IkeSa, after: IkeSa, *, now_ns: int, is_late: bool = False) -> None:
        """Note the request, if any, that the IKE daemon has sent between two of its reports."""
        expected = before.message_id_initiator if before.spis == after.spis else 0
        if after.message_id_initiator > expected:
            recent = self._touch(after.spis, after.local.address, now_ns)
            recent.asked, recent.asked_ns = after.message_id_initiator - 1, now_ns
            recent.expected = None if is_late else expected

    def received(self, header: Header, local: IpAddress, *, is_owned: bool, now_ns: int) -> None:
        """Note a message. An IKE_SA that has just been rekeyed may no longer be in any owned record."""
        spis, is_rekey = IkeSpis(header.spi_i, header.spi_r), header.exchange != ExchangeType.INFORMATIONAL
        if is_owned and (is_rekey or header.is_response):
            self._touch(spis, local, now_ns)
        if (recent := self._recent.get(spis)) is None:
            return
        if header.exchange in _AFTER_HANDSHAKE:
            recent.connects_until_ns = 0
        if header.is_response:
            recent.answered, recent.gateway_rekeys = max(recent.answered, header.message_id), is_rekey
        else:
            recent.client_rekeys_until_ns = recent.until_ns if is_rekey else 0

    def is_idle(self, record: ClientRecord, *, now_ns: int) -> bool:
        """True if no handshake or rekey of a client can be in flight."""
        found = (self._recent.get(ike_sa.spis) for ike_sa in record.state.ike_sas)
        is_silent = not received_by(record.counters)
        return not any(
            each and ((is_silent and now_ns < each.connects_until_ns) or each.is_open(now_ns, now_ns))
            for each in found
        )

    def is_rekeying(self, record: ClientRecord, *, now_ns: int) -> bool:
        found = (self._recent.get(ike_sa.spis) for ike_sa in record.state.ike_sas)
        return any(each and each.is_open(now_ns, now_ns) for each in found)

    def recent_at(self, local: IpAddress) -> Iterator[IkeSpis]:
        return (spis for spis, each in self._recent.items() if each.local == local)

    def is_idle_at(self, local: IpAddress, *, asked_by_ns: int, now_ns: int) -> bool:
        """True if an address has no rekey in flight, except in the IKE daemon's later requests."""
        return not any(
            each.is_open(asked_by_ns, now_ns) and each.local == local for each in self._recent.values()
        )

    def awaits_response(self, addresses: Collection[IpAddress], asked_by_ns: int, now_ns: int) -> bool:
        """True if a request from before `asked_by_ns` is unanswered, and has had no second chance yet."""
        return any(
            each.answered < each.asked
            and now_ns - _OPEN_NS < each.asked_ns <= asked_by_ns
            and each.local in addresses
            for each in self._recent.values()
        )

    def unanswered_at(self, local: IpAddress) -> Iterator[tuple[IkeSpis, int]]:
        """Yield the IKE_SA and message ID of each unanswered request to the clients of an address."""
        for spis, each in self._recent.items():
            if each.answered < each.asked and each.local == local:
                yield spis, each.asked

    def unanswered(self) -> Iterator[tuple[IkeSpis, int, int]]:
        """Yield each IKE_SA whose client owes a response, with the ID before the request, and its time."""
        for spis, each in self._recent.items():
            if each.answered < each.asked and each.expected is not None:
                yield spis, each.expected, each.asked_ns

    def asked_ns(self, spis: IkeSpis) -> int | None:
        """Return when the IKE daemon first sent a request that is still unanswered."""
        recent = self._recent.get(spis)
        return recent.asked_ns if recent is not None and recent.answered < recent.asked else None

    def was_asked(self, spis: IkeSpis) -> bool:
        """True if a request of the IKE daemon is open, or has just been answered."""
        recent = self._recent.get(spis)
        return recent is not None and max(recent.asked, recent.answered) >= 0

    def forget(self, spis: IkeSpis) -> None:
        """Forget the requests of an earlier ownership."""
        if (recent := self._recent.get(spis)) is not None:
            recent.asked = -1

    def forget_old(self, *, now_ns: int) -> None:
        self._recent = {
            spis: each
            for spis, each in self._recent.items()
            if now_ns < each.until_ns + (_RETRANSMITTED_NS if each.answered < each.asked else 0)
        }

    def _touch(self, spis: IkeSpis, local: IpAddress, now_ns: int) -> _Recent:
        recent = self._recent.setdefault(spis, _Recent(local))
        recent.until_ns = now_ns + _OPEN_NS
        return recent
