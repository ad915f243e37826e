"""`python -m tools.reference`: rewrites the pages in docs/reference."""

from tools.reference.pages import DIRECTORY, PAGES, render

DIRECTORY.mkdir(exist_ok=True)
for name in PAGES:
    (DIRECTORY / name).write_text(render(name), encoding="utf-8")
