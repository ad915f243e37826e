from __future__ import annotations


class Outline:
    def has_ike_sas_of(self, other: Outline) -> bool:
        """True if both have the same IKE_SAs, and so the same virtual addresses."""
        return self.state.ike_sas == other.state.ike_sas

    def has_children_of(self, other: Outline) -> bool:
        """True if both have the same CHILD_SAs."""
        return self.state.children == other.state.children
