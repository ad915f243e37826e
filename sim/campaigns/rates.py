"""Compares how often each known cause strikes in a campaign with the counts in `baseline.jsonl`.

That file holds summaries that `--record` has written. Those of one kind of campaign are added up.
"""

from collections.abc import Iterator, Mapping
from math import comb
from pathlib import Path

import msgspec

from sim.campaigns.results import CampaignSummary
from sim.judge.causes import Cause

BASELINE = Path(__file__).with_name("baseline.jsonl")
_CHANCE_MAX = 0.01
"""A count is marked if equal rates would give one as high less often than this."""


def compare(kind: str, runs: int, struck: Mapping[Cause, int], baseline: Path = BASELINE) -> Iterator[str]:
    """Yield a line for each cause that has struck now or in the baseline. `struck` counts runs."""
    summaries = msgspec.json.Decoder(CampaignSummary).decode_lines(baseline.read_bytes())
    before = [each for each in summaries if each.kind == kind]
    runs_before = sum(each.seeds for each in before)
    for cause in Cause:
        count, earlier = struck.get(cause, 0), sum(each.causes.get(cause.name, 0) for each in before)
        if before and (count or earlier):
            mark = ", RISEN" if _chance(count, earlier, runs / (runs + runs_before)) < _CHANCE_MAX else ""
            yield f"  {cause}: {count} of {runs} runs (baseline: {earlier} of {runs_before}{mark})"
        elif count:
            yield f"  {cause}: {count} of {runs} runs (no baseline)"


def _chance(count: int, earlier: int, share: float) -> float:
    """Return the chance that at least `count` of all these cases fall into that share of all runs."""
    total, (part, whole) = count + earlier, share.as_integer_ratio()
    # Integers, because the terms of a long campaign overflow a float.
    ways: int = sum(comb(total, n) * part**n * (whole - part) ** (total - n) for n in range(count, total + 1))
    return float(ways / whole**total)
