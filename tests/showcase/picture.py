"""Draws each client's traffic around each fault, for both pairs on one time scale."""

import math
from collections.abc import Mapping, Sequence
from pathlib import Path

from gossipsa.cli.demo.drawing import INK, Drawing, Label
from tests.showcase.findings import PING_INTERVAL_S, TITLES, Findings, Outcome
from tests.showcase.report import describe

_TITLE = "Two strongSwan gateways, as their clients behind NAT see them"
_WIDTH, _MARGIN, _LEFT, _RIGHT, _ROW = 850, 20, 195, 520, 17
_BEFORE_S = 1
_GAP_MIN_S = 2.5 * PING_INTERVAL_S
_TRAFFIC, _GAP, _MUTED = "#a6d3ee", "#c44500", "#5b6770"


def draw(file: Path, pairs: Mapping[str, Findings], notes: Sequence[str]) -> None:
    """Write the picture in the format of the file's suffix. It includes each client's longest gap."""
    everyone = [each for findings in pairs.values() for outcomes in findings.values() for each in outcomes]
    longest = [max(each.gaps, key=lambda gap: gap[1] - gap[0]) for each in everyone]
    last_s = max((end for start, end in longest if end - start > _GAP_MIN_S), default=0)
    picture = _Picture(math.ceil(max(last_s, 0)) + 2)
    for fault in next(iter(pairs.values())):
        picture.fault(fault, {TITLES[name]: findings[fault] for name, findings in pairs.items()})
    picture.footer(notes)
    picture.save(file, title=_TITLE)


class _Picture(Drawing):
    """Each method appends a section."""

    def __init__(self, shown_s: int) -> None:
        super().__init__(_WIDTH)
        self._shown_s = shown_s
        self.labels.append(Label(_MARGIN, 32, _TITLE, size=18, is_bold=True))
        self.height = 42

    def fault(self, name: str, pairs: Mapping[str, Sequence[Outcome]]) -> None:
        top = self.height = self.height + 30
        self.labels.append(Label(self._x(0), top - 9, name, size=14, anchor="middle", is_bold=True))
        for title, outcomes in pairs.items():
            self.labels.append(
                Label(_MARGIN, self.height + _ROW * len(outcomes) / 2 + 3, title, is_bold=True)
            )
            for each in outcomes:
                self._client(each)
            self.height += 8
        self.line((self._x(0), top - 4), (self._x(0), self.height - 7))

    def footer(self, notes: Sequence[str]) -> None:
        y = self.height
        self.line((_LEFT, y), (_RIGHT, y))
        for second in range(0, self._shown_s + 1, math.ceil(self._shown_s / 8)):
            self.line((self._x(second), y), (self._x(second), y + 4))
            self.labels.append(Label(self._x(second), y + 17, f"{second} s", size=12, anchor="middle"))
        for x, colour, text in ((_RIGHT + 40, _TRAFFIC, "pings answered"), (_RIGHT + 165, _GAP, "gap")):
            self.box((x, y + 7), 12, 12, colour)
            self.labels.append(Label(x + 17, y + 17, text, size=12))
        self.height += 44
        for note in notes:
            self.labels.append(Label(_MARGIN, self.height, note, size=12, colour=_MUTED))
            self.height += 16

    def _client(self, outcome: Outcome) -> None:
        self._bar(outcome.replies_s[0], outcome.ended_s, _TRAFFIC)
        for start_s, end_s in outcome.gaps:
            if end_s - start_s > _GAP_MIN_S:
                self._bar(start_s, end_s, _GAP)
        y, colour = self.height + 11, INK if outcome.kept_session and outcome.kept_download else _GAP
        self.labels.append(Label(_LEFT - 6, y, outcome.client, size=12, colour=_MUTED, anchor="end"))
        self.labels.append(Label(_RIGHT + 10, y, describe(outcome), colour=colour))
        self.height += _ROW

    def _bar(self, start_s: float, end_s: float, colour: str) -> None:
        self.box((self._x(start_s), self.height), self._x(end_s) - self._x(start_s), _ROW - 3, colour)

    def _x(self, second: float) -> float:
        share = (second + _BEFORE_S) / (self._shown_s + _BEFORE_S)
        return _LEFT + (_RIGHT - _LEFT) * min(max(share, 0), 1)
