"""The copyright file and the changelog that Debian policy requires in each package."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from email.utils import formatdate
from importlib.metadata import Distribution, distributions
from pathlib import Path

_COPYRIGHT = """\
gossipsa is Copyright (C) 2026 the gossipsa contributors.

It is licensed under the Apache License, Version 2.0. On Debian systems, the
full text is in /usr/share/common-licenses/Apache-2.0.

This package also contains the following Python packages. Their copyright
notices and licenses are in the files listed with each.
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


def copyright_text(root: Path, private: str) -> str:
    """gossipsa's license, and a list of the Python packages in `root / private` with their license files."""
    bundled = sorted(distributions(path=[str(root / private)]), key=lambda each: each.name.lower())
    lines = [line for each in bundled if each.name != "gossipsa" for line in _entry(each, private)]
    return _COPYRIGHT + "".join(f"{line}\n" for line in lines)


def _entry(package: Distribution, private: str) -> Iterator[str]:
    yield ""
    yield f"{package.name} {package.version}"
    for file in package.files or ():
        if file.parts[0].endswith(".dist-info") and file.name.startswith(("LICEN", "COPYING", "NOTICE")):
            yield f"  /{private}/{file}"
