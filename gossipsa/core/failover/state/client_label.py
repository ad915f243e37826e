"""Names a client in an event. The log outlasts the daemon, which alone can look up a client ID."""

from gossipsa.ikev2.identity_text import identity_text
from gossipsa.ipsec.security_association import IkeSa
from gossipsa.plain_text import plain

_IDENTITY_MAX = 256


def client_label(ike_sa: IkeSa) -> str:
    """The virtual IPs and the identity. The identity is untrusted, so it is escaped and comes last."""
    identity = identity_text(ike_sa.remote_eap_identity or ike_sa.remote_identity) or "unknown"
    addresses = "".join([f"virtual IP {address}, " for address in ike_sa.virtual_addresses])
    return f"{addresses}identity {plain(identity[:_IDENTITY_MAX])}"
