"""Tracks the inbound SAs that have left a client's record, but may still be in the kernel.

After a rekey, charon keeps the replaced inbound SA for some seconds. If charon dies meanwhile, gossipsa must
delete that SA. It is identified by its SPI and both addresses, because a restarted charon reuses reqids.
"""

from gossipsa.backends.kernel.backend import SaId
from gossipsa.backends.reconciler.client_parts import Sas
from gossipsa.backends.reconciler.entry import Entry
from gossipsa.identifiers import IpAddress
from gossipsa.ipsec.security_association import ClientState, ends_of


def set_state(entry: Entry, state: ClientState) -> None:
    """Replace a client's state, and remember the inbound SAs that the new state lacks."""
    old, ike_sa = entry.state, state.ike_sa
    listed = {each.inbound_spi for each in state.children} | {each.inbound_spi for each in state.uncarried}
    left = [each for each in entry.lingering if each[0].spi not in listed]
    for child in old.children:
        if child.inbound_spi not in listed:
            local, remote = ends_of(child, old.ike_sa)
            left.append((SaId(child.inbound_spi, local), remote))
    # When the client roams, charon moves these SAs too.
    moved = [(SaId(sa_id.spi, ike_sa.local.address), ike_sa.remote.address) for sa_id, _ in left]
    entry.state, entry.lingering = state, tuple(dict.fromkeys(left + moved))


def still_lingering(entry: Entry, sas: Sas) -> tuple[tuple[SaId, IpAddress], ...]:
    """Return the client's lingering SAs that are in `sas`. Another peer may have one of the SPIs by now."""
    return tuple((key, source) for key, source in entry.lingering if key in sas and sas[key].source == source)
