"""The demo's output: lines that stay, and below them a view that is redrawn on a terminal."""

import os
import textwrap
from typing import IO

from gossipsa.cli.demo.screen import ScreenState, render

_COLUMNS_MAX = 100
_ASCII = str.maketrans("■□", "#.")


class Terminal:
    """Writes to a file. Colours and the live view are used only if it is a terminal."""

    def __init__(self, file: IO[str]) -> None:
        self.file = file
        self._is_live = file.isatty() and os.environ.get("TERM") != "dumb"
        self._has_colour = self._is_live and not os.environ.get("NO_COLOR")
        self._live_lines = 0

    def say(self, text: str, *, indent: str = "") -> None:
        """Print a paragraph after a blank line, wrapped to the terminal's width."""
        self.print("\n" + textwrap.fill(text, self._size().columns - 1, subsequent_indent=indent))

    def print(self, text: str) -> None:
        """Print lines that stay. They replace the live view."""
        erase = f"\x1b[{self._live_lines}F\x1b[J" if self._live_lines else ""
        self._live_lines = 0
        is_unicode = (getattr(self.file, "encoding", None) or "utf-8").lower().startswith("utf")
        print(erase + (text if is_unicode else text.translate(_ASCII)), file=self.file, flush=True)

    def show(self, state: ScreenState) -> None:
        """Print the table of gateways so that it stays."""
        self.print(self._render(state))

    def show_live(self, state: ScreenState) -> None:
        """Draw the table of gateways until the next output replaces it, if the window is tall enough."""
        if self._is_live:
            text = self._render(state)
            if (lines := text.count("\n") + 1) < self._size().lines:
                self.print(text)
                self._live_lines = lines

    def _render(self, state: ScreenState) -> str:
        return "\n" + render(state, columns=self._size().columns - 1, has_colour=self._has_colour)

    def _size(self) -> os.terminal_size:
        columns, lines = os.get_terminal_size(self.file.fileno()) if self._is_live else (0, 0)
        return os.terminal_size((max(20, min(columns or _COLUMNS_MAX, _COLUMNS_MAX)), lines or 24))
