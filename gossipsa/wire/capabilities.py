"""The optional procedures that a gateway announces in its handshake.

Versions up to 0.4.0 announce none. A receiver ignores the bits that it does not know.
"""

from __future__ import annotations

from enum import IntFlag


class Capability(IntFlag):
    """One bit of `SentGreeting.capabilities`. A bit is never reused."""

    GROUP_CLAIMS = 1
    """Answers `ClaimGroup`."""
    SHARED_LANES = 2
    """Accepts and answers `ShareLanes`."""
    PRESUMPTION = 4
    """Keeps `ClientRecord.presumed`, and lets no presumed ownership displace newer keys."""
    CUSTODY = 8
    """Stores the record in `EntrustRecord`."""
    IMPORT_REPORTS = 16
    """Answers `AskImports`."""
    SESSION_ENDS = 32
    """Applies and remembers `EndSessions`."""
    FINAL_STATES = 64
    """Sends and uses `TellFinalStates`, and heeds `AskForReleases`."""
    HYBRID = 128
    """In a hello: an ML-KEM key share follows. In a welcome: the session's keys depend on it."""
    DATES = 256
    """Keeps `ClientRecord.dates`, and accepts `TellClocks`."""
    PROBE_REPORTS = 512
    """Sends and accepts `ReportProbes`, and returns an address that a trial move has not helped."""


OWN_CAPABILITIES = sum(Capability) - Capability.HYBRID
"""Those of every greeting."""
