"""The recent refusals of mesh identities at first contact, in both directions, for the status."""

from gossipsa.status import RefusalStatus

_REASONS = (
    "other",
    "unknown authority",
    "revoked",
    "not yet valid",
    "expired",
    "beyond its enrolment key",
    "our own name",
    "superseded",
    "enrolment key expired",
    "enrolment key used up",
    "enrolment key closed",
    "keyring full",
)
"""`Introduction.refusal` is a position in this list, counted from 1. Append only."""
_KEPT_NS = 30_000_000_000
"""A refused gateway repeats its introduction every 5 s."""
_KEPT_MAX = 16


def code_of(reason: str) -> int:
    """Return the wire code of one of the keyring's reasons; 0 for none."""
    return _REASONS.index(reason) + 1 if reason in _REASONS else int(bool(reason))


def reason_of(code: int) -> str:
    """The reverse of `code_of`. A later version's code becomes `other`."""
    return _REASONS[code - 1 if code <= len(_REASONS) else 0] if code else ""


class Refusals:
    """Keeps the latest outcome for each pair of gateways."""

    def __init__(self) -> None:
        self._recent: dict[tuple[str, bool], tuple[RefusalStatus, int]] = {}

    def note(self, refusal: RefusalStatus, *, now_ns: int) -> None:
        """Record an outcome. An empty reason means that the identity was admitted."""
        key = (refusal.gateway, refusal.refuses_us)
        self._recent.pop(key, None)
        if refusal.reason:
            self._recent[key] = (refusal, now_ns)
            if len(self._recent) > _KEPT_MAX:
                del self._recent[next(iter(self._recent))]

    def recent(self, *, now_ns: int) -> tuple[RefusalStatus, ...]:
        return tuple(each for _, (each, at_ns) in sorted(self._recent.items()) if now_ns - at_ns < _KEPT_NS)
