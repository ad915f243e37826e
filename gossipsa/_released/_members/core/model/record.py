from __future__ import annotations


class ClientRecord:
    def is_same_peer(self, other: ClientRecord) -> bool:
        """True if both are of one client by its identities and virtual addresses."""
        one, two = self.state.ike_sa, other.state.ike_sa
        return (one.remote_identity, one.remote_eap_identity, one.virtual_addresses) == (
            two.remote_identity,
            two.remote_eap_identity,
            two.virtual_addresses,
        )
