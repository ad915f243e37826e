"""What the IKE daemon's configuration says about the policies of a CHILD_SA, and its record does not."""

from collections.abc import Mapping
from typing import NamedTuple

from gossipsa.backends.kernel.buffers import ChildSettings
from gossipsa.backends.kernel.scope import PLAIN, Scope


class ChildPolicy(NamedTuple):
    scope: Scope = PLAIN
    priority: int = 0
    """0 if the IKE daemon derives it from the traffic selectors."""
    has_script: bool = False
    """True if an updown script may create or raise the interface."""
    has_trap: bool = False
    forces_encapsulation: bool = False
    """True if the connection sends ESP in UDP even without a NAT."""
    settings: ChildSettings | None = None
    """None if only the IKE daemon can install the child."""


type ChildPolicies = Mapping[tuple[str, str], ChildPolicy]
"""By the names of connection and child. The connection "" stands for any."""
