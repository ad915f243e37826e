"""The copyright file and the changelog that Debian policy requires in each package."""

import os
import time
from collections.abc import Iterator
from email.utils import formatdate
from importlib.metadata import distributions
from pathlib import Path

from runtime import HOME, PRIVATE

_COPYRIGHT = """\
gossipsa is Copyright (C) 2026 the gossipsa contributors.

It is licensed under the Apache License, Version 2.0. On Debian systems, the
full text is in /usr/share/common-licenses/Apache-2.0.

This package also contains CPython, the libraries that it is linked to, and
Python packages. Their copyright notices and licenses are in the files listed
with each.
"""


def maintainer() -> str:
    """The Maintainer field, from DEBFULLNAME and DEBEMAIL. The project itself has no mail address."""
    name = os.environ.get("DEBFULLNAME") or "gossipsa maintainers"
    address = os.environ.get("DEBEMAIL") or "maintainers@gossipsa.invalid"
    return address if "<" in address else f"{name} <{address}>"


def changelog(version: str) -> str:
    """One entry in Debian's format, which points to CHANGELOG.md. SOURCE_DATE_EPOCH sets its date."""
    date = formatdate(float(os.environ.get("SOURCE_DATE_EPOCH") or time.time())).replace("-0000", "+0000")
    return (
        f"gossipsa ({version}) stable; urgency=medium\n\n"
        "  * See /usr/share/doc/gossipsa/CHANGELOG.md for what has changed, and for\n"
        "    what to do when you upgrade.\n\n"
        f" -- {maintainer()}  {date}\n"
    )


def copyright_text(root: Path) -> str:
    """gossipsa's license, and a list of everything else in the package with its license files."""
    entries = "".join(
        f"\n{title}\n" + "".join(f"  /{file.relative_to(root)}\n" for file in files)
        for title, files in _bundled(root)
    )
    return _COPYRIGHT + entries


def _bundled(root: Path) -> Iterator[tuple[str, list[Path]]]:
    for directory in sorted((root / HOME / "licenses").iterdir()):
        yield directory.name.replace("-", " "), sorted(filter(Path.is_file, directory.rglob("*")))
    (pip,) = (root / HOME).glob("lib/*/ensurepip/_bundled/pip-*.whl")
    yield f"pip {pip.name.split('-')[1]}, with its licenses inside the archive", [pip]
    for package in sorted(distributions(path=[str(root / PRIVATE)]), key=lambda each: each.name.lower()):
        if package.name != "gossipsa":
            files = [
                root / PRIVATE / file
                for file in package.files or ()
                if file.parts[0].endswith(".dist-info")
                and file.name.startswith(("LICEN", "COPYING", "NOTICE"))
            ]
            yield f"{package.name} {package.version}", files
