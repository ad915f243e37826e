"""Today's core for a driver of version 0.1.0, which imports it as `gossipsa.gateway.Gateway`."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from random import Random

from msgspec.structs import asdict, replace

from gossipsa.core import gateway as current
from gossipsa.core.mesh.questions import HeardFromGateway
from gossipsa.core.mesh.renewed_identities import RememberIdentities
from gossipsa.core.model import effects, inputs
from gossipsa.core.model._cookie_only import CookieOnlySettings
from gossipsa.core.model.effects import Effect, OwnedClientChanged, OwnershipCause
from gossipsa.core.model.settings import GatewaySettings
from gossipsa.effects import FenceCreator
from gossipsa.identifiers import BootId, Endpoint, GatewayInstance, GatewayName, IpAddress
from gossipsa.wire.keyring import Keyring


class Gateway(current.Gateway):
    """Emits the effects of version 0.1.0, and accepts its inputs.

    Such a driver limits the packets of a key that its IKE daemon negotiated only on `FenceCreator`. Without
    the limit, the key's sequence numbers could run into a standby's lane.

    A driver that passes `optional_effects` was written for a later version, and gets the core as it is.
    """

    def __init__(
        self,
        *,
        settings: GatewaySettings,
        keyring: Keyring,
        boot: BootId,
        random: Random,
        entropy: Callable[[int], bytes],
        remembered: tuple[Endpoint, ...] = (),
        called_owners: tuple[GatewayInstance, ...] = (),
        optional_effects: frozenset[type[Effect]] | None = None,
    ) -> None:
        self._translates = optional_effects is None
        self._probed: dict[GatewayName, IpAddress] = {}
        if self._translates:
            settings = replace(settings, takeover=CookieOnlySettings(**asdict(settings.takeover)))
        super().__init__(
            settings=settings,
            keyring=keyring,
            boot=boot,
            random=random,
            entropy=entropy,
            remembered=remembered,
            called_owners=called_owners,
            optional_effects=frozenset({OwnedClientChanged}) if self._translates else optional_effects,
        )

    def handle_all(self, events: Iterable[inputs.Input], *, now_ns: int) -> tuple[Effect, ...]:
        if not self._translates:
            return super().handle_all(events, now_ns=now_ns)
        pending = deque(super().handle_all(self._with_addresses(events), now_ns=now_ns))
        translated: list[Effect] = []
        while pending:
            effect = pending.popleft()
            if isinstance(effect, effects.CheckClients):
                # The driver cannot check. As on any gateway of version 0.1.0, a stored copy counts as usable.
                answer = inputs.ClientsChecked(reasons=tuple((client, "") for client, _ in effect.clients))
                pending += super().handle_all((answer,), now_ns=now_ns)
            else:
                translated += self._translate(effect)
        return tuple(translated)

    def _with_addresses(self, events: Iterable[inputs.Input]) -> Iterator[inputs.Input]:
        for event in events:
            if not isinstance(event, inputs.IkeProbeAnswered) or event.address is not None:
                yield event
            elif event.gateway in self._probed:
                yield inputs.IkeProbeAnswered(gateway=event.gateway, address=self._probed[event.gateway])

    def _translate(self, effect: Effect) -> Iterator[Effect]:
        match effect:
            case OwnedClientChanged(cause=OwnershipCause.CONNECTED | OwnershipCause.UPDATED):
                known = {key.outbound_spi for key in effect.before.keys} if effect.before else set()
                fresh = tuple(key.outbound_spi for key in effect.after.keys if key.outbound_spi not in known)
                if fresh:
                    yield FenceCreator(client=effect.client, state=effect.after.state, outbound_spis=fresh)
            case effects.ProbeIke():
                self._probed[effect.gateway] = effect.address
                yield effect
            case effects.RekeyIkeSa() | effects.RekeyUnknownChildren():
                detail = f"a driver for version 0.1.0 lacks {type(effect).__name__}; port it to gossipsa.core"
                yield effects.Report(event="rekey-refused", client=effect.client, detail=detail)
            case OwnedClientChanged() | HeardFromGateway() | RememberIdentities():
                # Version 0.1.0 neither answers other gateways' questions nor stores renewed identities.
                pass
            case _:
                yield effect
