"""What was measured."""

import msgspec


class ClientsSaw(msgspec.Struct, frozen=True, kw_only=True):
    """Of the clients in one process. Times are of CLOCK_MONOTONIC."""

    clients: int
    answered_ns: list[int]
    """When they answered their redirect, ascending."""
    served_ns: list[int]
    """When they received the first packet of another gateway, ascending."""
    failures: dict[str, int]
    """How many clients failed, by what must not happen."""
    longest_silences_ns: list[int]
    """Of each client, ascending."""
    packets: int


class Takeover(msgspec.Struct, frozen=True, kw_only=True):
    """One death. Of a drain, the operator's word stands for both kill and verdict."""

    clients: int
    """Of the gateway that died."""
    takers: int
    is_drain: bool
    verdict_s: float
    """From the kill to the first verdict."""
    first_s: float
    """From the verdict to the first client's answer."""
    answered_s: float
    """From the verdict to the last client's answer."""
    served_s: float
    """From the verdict until every client had a packet of its new gateway."""
    lost: int
    """Clients that did not answer, or had no packet in the end."""
    failures: dict[str, int]
    cpu_ms_a_client: float
    """CPU time of all gateways that live from the kill to the last answer, beside what they took before."""
    floor_ms_a_client: float
    """See floor.py; of the same run."""
    silence_before_s: float
    """Longest silence of any client of the takers before the death."""
    silence_s: float
    """The same around the death."""
    longest_step_ms: float
    """For so much processor time the event loop of a taker was held up: see timed_gateway.py."""
    longest_status_s: float
    """Until a taker, or the gateway that is drained, answered an operator meanwhile."""
    peak_rss_mib: float
    """Of a taker."""
