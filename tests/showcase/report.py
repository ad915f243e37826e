"""Turns the findings into text, and judges them."""

from collections.abc import Mapping, Sequence

from tests.showcase.findings import TITLES, Findings, Outcome

_HEADINGS = ("Fault", "Pair", "Longest gap", "Sessions kept", "Downloads kept")


def longest_gap(outcomes: Sequence[Outcome]) -> str:
    if not all(each.has_traffic for each in outcomes):
        return "no recovery"
    return f"{max(each.outage_s for each in outcomes):.1f} s"


def describe(outcome: Outcome) -> str:
    """Say what became of a client's traffic, session and download."""
    gap = f"gap of {longest_gap([outcome])}" if outcome.has_traffic else "no traffic"
    session = "kept" if outcome.kept_session else "lost"
    download = f"paused {outcome.download_pause_s:.1f} s" if outcome.kept_download else "lost"
    return f"{gap}, session {session}, download {download}"


def table(pairs: Mapping[str, Findings]) -> str:
    rows: list[Sequence[str]] = [_HEADINGS]
    for fault in next(iter(pairs.values())):
        rows += [(fault, TITLES[name], *_figures(findings[fault])) for name, findings in pairs.items()]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return "\n".join("   ".join(map(str.ljust, row, widths, strict=False)).rstrip() for row in rows)


def _figures(outcomes: Sequence[Outcome]) -> tuple[str, str, str]:
    pauses = [each.download_pause_s for each in outcomes if each.kept_download]
    return (
        longest_gap(outcomes),
        f"{sum(each.kept_session for each in outcomes)} of {len(outcomes)}",
        f"{len(pauses)} of {len(outcomes)}" + (f", paused for {max(pauses):.1f} s" if pauses else ""),
    )


def failures(findings: Findings) -> list[str]:
    """Describe each client that lost its traffic, session or download."""
    return [
        f"{fault}, {each.client}: {describe(each)}"
        for fault, outcomes in findings.items()
        for each in outcomes
        if not (each.has_traffic and each.kept_session and each.kept_download)
    ]
