"""The generated pages, by file name."""

from pathlib import Path

from tools.reference.commands_page import commands_page
from tools.reference.events_page import events_page
from tools.reference.json_page import json_page
from tools.reference.metrics_page import metrics_page
from tools.reference.python_page import python_page
from tools.reference.settings_page import settings_page

DIRECTORY = Path(__file__).resolve().parents[2] / "docs" / "reference"
PAGES = {
    "settings.md": settings_page,
    "commands.md": commands_page,
    "json.md": json_page,
    "events.md": events_page,
    "metrics.md": metrics_page,
    "python.md": python_page,
}
"""Each function yields the blocks of its page: headings, paragraphs and tables."""
_NOTICE = "<!-- Generated from the code by `make reference`. Do not edit. -->"


def render(name: str) -> str:
    """The text of one page."""
    return "\n\n".join((_NOTICE, *(block.strip("\n") for block in PAGES[name]()))) + "\n"
