"""What other logic may conclude from a drill's result, without reading its text."""

from collections.abc import Collection
from enum import StrEnum

from gossipsa.daemon.finding_codes import Code
from gossipsa.status import DrillResult


class DrillCode(StrEnum):
    """The values of `DrillResult.code`."""

    NO_REPLY = "no-reply"
    """The gateway passed on all requests, but some target did not answer."""
    DROPPED_BY_ALL = Code.DROPPED_BY_ALL.value
    UPDOWN = "updown"
    """A packet was lost that an updown script may permit for real clients."""
    UNTESTABLE = "untestable"
    """The configuration allows no drill for this pool."""
    PENDING = "pending"
    """The first drill after a start is about to run."""


def shows_outage(result: DrillResult, results: Collection[DrillResult]) -> bool:
    """True if a drill explains why clients get no replies. One silent target among several does not."""
    is_all_silent = result.code == DrillCode.NO_REPLY and not any(each.answering for each in results)
    return result.outcome == "failed" or is_all_silent
