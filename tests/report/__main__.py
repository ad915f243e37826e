"""Add results to those of this version, and write the figures of docs/internals/testing.md."""

import argparse
import shutil
from pathlib import Path

import msgspec

from tests.report.ledger import (
    FILES,
    LEDGER,
    UNFINISHED,
    SuiteSummary,
    check,
    keep_if_unfinished,
    merged,
    read,
)
from tests.report.page import PAGE, filled


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.report", description=__doc__)
    parser.add_argument("files", nargs="*", type=Path, metavar="FILE", help=FILES)
    kept, added, suites = [], [], {}
    for file in [LEDGER] * LEDGER.exists() + parser.parse_args().files:
        try:
            if file == LEDGER:
                kept = read(file)
                continue
            for entry in read(file):
                check(entry, kept=kept, added=added)
                added.append(entry)
                if isinstance(entry, SuiteSummary) and file.suffix == ".results":
                    suites[file] = entry
        except (OSError, ValueError) as error:
            parser.error(f"cannot use {file}: {error}")
    entries = merged(kept + added)
    if not entries:
        parser.error(f"version {LEDGER.stem} has no results yet. Name {FILES}")
    PAGE.write_text(filled(PAGE.read_text(), entries))
    LEDGER.write_bytes(msgspec.json.Encoder().encode_lines(entries))
    for earlier in LEDGER.parent.glob("*.*.*"):
        if earlier.is_file() and not earlier.name.startswith(LEDGER.stem):
            earlier.unlink()
    for earlier in set(LEDGER.parent.glob("*-unfinished")) - {UNFINISHED}:
        shutil.rmtree(earlier)
    for record, suite in suites.items():
        keep_if_unfinished(record, suite)
    print(f"{PAGE} has the figures of {len(entries)} runs. Commit it with {LEDGER.parent}.")


if __name__ == "__main__":
    main()
