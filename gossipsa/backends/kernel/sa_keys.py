"""The real keys of a client's ESP SAs, and the numbers without which they may not enter the kernel."""

from collections.abc import Iterable
from hmac import compare_digest

import msgspec

from gossipsa.backends.kernel.backend import SaId, SetNumbers, SetPacketLimit
from gossipsa.errors import CallerError
from gossipsa.identifiers import Secret
from gossipsa.ikev2.prf import prf_plus
from gossipsa.ikev2.sa_keys import sk_d_of
from gossipsa.ipsec.security_association import ClientState, ends_of


class SaKey(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """The inputs of an ESP SA's KEYMAT (RFC 7296 section 2.17).

    The key lengths are taken from the SA in the kernel, so this works for every cipher of the IKE daemon.
    """

    id: SaId
    is_outbound: bool
    is_from_initiator: bool
    prf: int
    sk_d: Secret
    seed: Secret

    def derive(self, length_bytes: int) -> Secret:
        """Return the encryption key followed by the integrity key, which together have this length."""
        start = 0 if self.is_from_initiator else length_bytes
        return Secret(prf_plus(self.prf, self.sk_d, self.seed, start + length_bytes)[start:])

    def matches(self, keys: bytes) -> bool:
        """Tell whether an SA's encryption key, followed by its integrity key, is this key."""
        return compare_digest(keys, self.derive(len(keys)))


class KeyedSa(msgspec.Struct, frozen=True, gc=False):
    """An SA's real key with its numbers. Raises CallerError for an outbound key without a range."""

    key: SaKey
    numbers: SetNumbers
    limit: SetPacketLimit | None = None

    def __post_init__(self) -> None:
        if self.key.is_outbound and (self.numbers.sent is None or self.limit is None):
            raise CallerError(f"outbound SA {self.id.spi:08x} needs a sequence number and a packet limit")

    @property
    def id(self) -> SaId:
        return self.key.id


def sa_keys(state: ClientState) -> list[SaKey]:
    """Return the keys of a client: for each CHILD_SA the inbound one, then the outbound one.

    Raises:
        CallerError: an IKE_SA is missing, or its PRF is not supported.
    """
    parents = {sa.spis: (sa.prf, sk_d_of(sa)) for sa in state.ike_sas}
    keys: list[SaKey] = []
    for child in state.children:
        if child.ike_spis not in parents:
            raise CallerError(f"IKE_SA {child.ike_spis} of CHILD_SA {child.name} is missing")
        prf, sk_d = parents[child.ike_spis]
        parts = (child.shared_secret, child.nonce_i, child.nonce_r, child.additional_secrets)
        seed = Secret(b"".join(part for part in parts if part))
        local, remote = ends_of(child, state.ike_sa)
        keys += (
            SaKey(
                id=SaId(child.outbound_spi, remote) if is_outbound else SaId(child.inbound_spi, local),
                is_outbound=is_outbound,
                is_from_initiator=is_outbound == child.we_initiated,
                prf=prf,
                sk_d=sk_d,
                seed=seed,
            )
            for is_outbound in (False, True)
        )
    return keys


def keyed_sas(
    state: ClientState, limits: Iterable[SetPacketLimit], numbers: Iterable[SetNumbers]
) -> list[KeyedSa]:
    """Return those SAs of a client for which `numbers` has an entry. Raises CallerError."""
    limit_of, numbers_of = {each.id: each for each in limits}, {each.id: each for each in numbers}
    return [
        KeyedSa(key, numbers_of[key.id], limit_of.get(key.id))
        for key in sa_keys(state)
        if key.id in numbers_of
    ]
