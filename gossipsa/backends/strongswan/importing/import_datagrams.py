"""Encodes the HA messages that import a client, and checks them against charon's size limit. No IO."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from gossipsa.backends.strongswan.errors import CharonRefusedError
from gossipsa.backends.strongswan.ha.ha_attributes import WireFormat
from gossipsa.backends.strongswan.ha.ha_codec import HaMessage, encode_in_each
from gossipsa.backends.strongswan.importing.import_plan import delete_messages, import_stages
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.errors import CallerError
from gossipsa.identifiers import Secret
from gossipsa.ipsec.security_association import ChildSa, ClientState, IkeSa

_SELECTOR_BYTES = {4: 16, 6: 40}
_ADDRESS_BYTES = 20
_NUMBERS_BYTES = 180
"""Upper bound on the size of a message's other content, including attribute tags."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportDatagrams:
    """The datagrams that import one client. `import_plan` explains their order."""

    deletes: tuple[bytes, ...]
    stages: tuple[tuple[bytes, ...], ...]

    @property
    def count(self) -> int:
        return len(self.deletes) + sum(map(len, self.stages))

    @property
    def first(self) -> tuple[bytes, ...]:
        """The datagrams to send first: the deletion of any leftover SAs, then the oldest IKE_SA."""
        return (*self.deletes, *self.stages[0])


def import_datagrams(
    state: ClientState,
    formats: Sequence[WireFormat],
    *,
    bytes_max: int,
    stand_ins: Mapping[tuple[str, str], str] | None = None,
) -> ImportDatagrams:
    """Encode a client in each format that charon may use.

    Raises:
        CharonRefusedError: the client cannot be encoded, or a message exceeds `bytes_max`.
    """

    def encoded(messages: Sequence[HaMessage]) -> tuple[bytes, ...]:
        try:
            datagrams = tuple(encode_in_each(messages, formats))
        except CallerError as error:
            reason = IneligibleReason.OTHER.because(f"the client cannot be encoded as HA messages: {error}")
            raise CharonRefusedError(reason) from None
        longest = max(map(len, datagrams))
        if longest > bytes_max:
            raise CharonRefusedError(
                IneligibleReason.TOO_LONG.because(
                    f"the client needs an HA message of {longest} bytes, but charon accepts only "
                    f"{bytes_max}; raise both charon.plugins.ha.buflen and ike.ha_message_bytes_max"
                )
            )
        return datagrams

    return ImportDatagrams(
        deletes=encoded(delete_messages(state)),
        # The formats of one release differ only in encoding, so any of them gives the same messages.
        stages=tuple(encoded(stage) for stage in import_stages(state, formats[0], stand_ins)),
    )


def is_surely_short(state: ClientState, *, bytes_max: int) -> bool:
    """True if a cheap estimate shows that none of the client's messages can exceed `bytes_max`."""
    return (
        max(*map(_ike_bytes, state.ike_sas), *map(_child_bytes, state.children), _NUMBERS_BYTES) <= bytes_max
    )


def _ike_bytes(sa: IkeSa) -> int:
    identities = (sa.local_identity, sa.remote_identity, sa.remote_eap_identity)
    texts = len(sa.connection.encode()) + sum(len(each.data) for each in identities if each is not None)
    secrets = (sa.nonce_i, sa.nonce_r, sa.shared_secret, sa.old_sk_d, sa.additional_secrets)
    return _NUMBERS_BYTES + _length(secrets) + texts + len(sa.virtual_addresses) * _ADDRESS_BYTES


def _child_bytes(child: ChildSa) -> int:
    selectors = (*child.local_selectors, *child.remote_selectors)
    secrets = (child.nonce_i, child.nonce_r, child.shared_secret, child.additional_secrets)
    return (
        _NUMBERS_BYTES
        + len(child.name.encode())
        + _length(secrets)
        + sum(_SELECTOR_BYTES[selector.start.version] for selector in selectors)
    )


def _length(secrets: Iterable[Secret | None]) -> int:
    return sum(len(secret) for secret in secrets if secret is not None)
