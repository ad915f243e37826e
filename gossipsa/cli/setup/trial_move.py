"""Moves each address group to another gateway and back, and checks it and its traffic."""

import argparse
from contextlib import suppress
from ipaddress import ip_address

import msgspec

from gossipsa.cli.common.asking import ask
from gossipsa.cli.operate.address_move import fetch, move
from gossipsa.cli.operate.verify import run_drills
from gossipsa.cli.setup.host_state import answered_elsewhere, present_addresses
from gossipsa.cli.setup.mesh import comes_true, status_of
from gossipsa.cli.setup.terminal import agrees, say
from gossipsa.daemon.config import Configuration
from gossipsa.errors import GossipsaError
from gossipsa.plain_text import plain, plural
from gossipsa.status import AddressStatus, DrillResult, GatewayStatus

_PLACING_S = 10.0
_ROUTING_S, _ROUTING_WITH_CLIENTS_S = 20.0, 5.0
"""How long a drill may fail while routes follow the address. Clients have no traffic meanwhile."""


class NoTrafficError(GossipsaError):
    """A standby has failed its drill. The group is back on its holder, which serves the clients."""


def try_moves(configuration: Configuration, arguments: argparse.Namespace) -> None:
    """Raises GossipsaError if a group does not move as it should."""
    for address in configuration.gateway.addresses.named:
        GroupMove(configuration, str(address)).test(arguments)


class GroupMove:
    """Moves one group between this gateway and another."""

    def __init__(self, configuration: Configuration, address: str) -> None:
        self._configuration, self._config = configuration, configuration.file
        self._address = address
        self._own = status_of(self._config).name

    def test(self, arguments: argparse.Namespace) -> None:
        comes_true(lambda: bool(self._partner()) and not self._seen().incomplete)
        for name, why in self._seen().incomplete.items():
            raise GossipsaError(f"{name} cannot hold the group of {self._address}: {why}")
        start, other = self._seen().holder, self._partner()
        was_found = self._seen().reason == "found"
        target = other if start == self._own else self._own
        if obstacle := self._obstacle(other, target, arguments):
            say(
                f"Moving {self._address} is not tested: {obstacle}. "
                "Later, run `gossipsa setup --move-addresses`."
            )
            return
        if self._at_holder().clients:
            # Only a move can show whether a route that was wrong now follows the address.
            self._require_traffic(start, target, "would lose", but_step="return-route")
        say(f"\nMoving {self._address} to {target} and back.")
        try:
            self.bring_to(target)
            self._require_traffic(start, target, "lose")
            # Any gateway may remember a wrong route from an earlier move, until it drills during another.
            run_drills(self._config)
            self.bring_to(start)
        except GossipsaError, KeyboardInterrupt:
            with suppress(GossipsaError):
                self.bring_to(start)
            say(f"{self._address} is on {self._seen().holder or 'no gateway'}.")
            raise
        if self._seen().home == target and (was_found or self._configuration.public_address):
            # keepalived gave this host both groups of an active pair when the other gateway was set up.
            # Behind a public address, the first gateway holds all until their homes join.
            self.bring_to(target)

    def bring_here(self) -> None:
        """Raises GossipsaError unless this gateway ends up with the whole group."""
        comes_true(lambda: bool(self._seen().holder))
        self.bring_to(self._own)

    def bring_to(self, to: str) -> None:
        """Raises GossipsaError unless the group and its clients arrive."""
        if self._seen().holder != to:
            comes_true(lambda: self._is_ready_for(to))
            before = self._at_holder()
            if before.holder != to:
                (fetch if to == self._own else move)(self._config, before, to)
        if not comes_true(lambda: not self._fault(to), within_s=_PLACING_S):
            raise GossipsaError(f"the move of {self._address} to {to} failed: {self._fault(to)}")

    def _require_traffic(self, owner: str, standby: str, verb: str, *, but_step: str = "") -> None:
        """Raises NoTrafficError if the standby fails the owner's drill, even after routes have had time."""
        failed: list[DrillResult] = []

        def passes() -> bool:
            results = run_drills(self._config, owner=owner).results
            lost = (each for each in results if each.standby == each.dropped_by == standby)
            failed[:] = (each for each in lost if each.outcome == "failed" and each.step != but_step)
            return not failed

        within_s = _ROUTING_WITH_CLIENTS_S if self._at_holder().clients else _ROUTING_S
        if not comes_true(passes, within_s=within_s):
            cause, remedy = plain(failed[0].cause), plain(failed[0].remedy)
            raise NoTrafficError(
                f"with {self._address} on {standby}, clients {verb} traffic: {cause}. "
                f"To fix that, {remedy}. Then run `gossipsa setup --move-addresses`"
            )

    def _obstacle(self, other: str, target: str, arguments: argparse.Namespace) -> str | None:
        if not other:
            return "it has no holder or no standby (see `gossipsa status`)"
        if (held := self._at_holder()).pinned:
            return "it is pinned"
        if held.clients and not arguments.move_addresses:
            clients = plural(held.clients, "client")
            question = (
                f"Move {self._address} to {target} and back as a test? Traffic pauses briefly for {clients}."
            )
            if arguments.yes or not agrees(question):
                return f"it has {clients}"
        if self._status_of(held.holder).immovable.get("ikev1") or not comes_true(
            lambda: self._is_ready_for(target)
        ):
            return "some clients would have to reconnect (see `gossipsa clients`)"
        return None

    def _is_ready_for(self, to: str) -> bool:
        held = self._at_holder()
        return held.holder == to or (to in held.takers and held.kept.get(to, 0) == held.clients)

    def _fault(self, holder: str) -> str | None:
        seen, method = self._seen(), self._configuration.address_backend
        if seen.holder != holder or seen.others:
            return f"it is on {' and '.join((seen.holder or 'no gateway', *seen.others))}"
        if holder in seen.incomplete or self._configuration.xfrm is None:
            return seen.incomplete.get(holder)
        members, present = method.group_of(ip_address(self._address)).members, present_addresses()
        if holder == self._own:
            return next((f"this host lacks {each}" for each in members if each.address not in present), None)
        answered = answered_elsewhere(members, solicited_only=True) if method.by == "lan" else members
        return next(
            (f"{holder} does not answer for {each} on the LAN" for each in members if each not in answered),
            None,
        )

    def _partner(self) -> str:
        seen = self._seen()
        if seen.holder == self._own:
            return next(iter(seen.takers), "")
        return seen.holder if self._own in seen.takers else ""

    def _seen(self, gateway: str = "") -> AddressStatus:
        found = (each for each in self._status_of(gateway).addresses if each.address == self._address)
        return next(found, AddressStatus(address=self._address))

    def _at_holder(self) -> AddressStatus:
        """Only the holder counts the clients."""
        return self._seen(self._seen().holder)

    def _status_of(self, gateway: str) -> GatewayStatus:
        if gateway in ("", self._own):
            return status_of(self._config)
        answers: dict[str, object] = {}

        def has_answered() -> bool:
            answers.update(ask(self._config, "members")["answers"])
            return gateway in answers

        if not comes_true(has_answered, within_s=_PLACING_S):
            raise GossipsaError(f"{gateway} does not answer")
        return msgspec.convert(answers[gateway], GatewayStatus)
