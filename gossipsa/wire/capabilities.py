"""The procedures that a gateway announces in its handshake, and how a release extends the protocol.

A release runs beside the previous one, which skips what it does not know:

- To add a field, append it to its `Value`, with a default that means the earlier behaviour. The previous
  release drops the field, also from a record that it passes on.
- To add a message, give it an unused tag. The previous version skips it and never answers.
- An unknown enum member makes a whole message invalid, so it needs a new field or message.
- If a sender has to know whether the receiver takes part, add a bit here, and test `Session.capabilities`.
  The next release deletes that test, but goes on announcing the bit.

Only HYBRID is tested now, since the previous version has all the others.
"""

from enum import IntFlag


class Capability(IntFlag):
    """One bit of `Greeting.capabilities`. A bit is never reused."""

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
