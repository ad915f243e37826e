"""Add results to those of this version, and write the figures of docs/testing.md."""

import argparse
from pathlib import Path

import msgspec

from tests.report.ledger import LEDGER, merged, read
from tests.report.page import PAGE, filled

_FILES = "files of `pytest --record` or `sim campaign --record`, or out/chaos/summaries.jsonl"


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.report", description=__doc__)
    parser.add_argument("files", nargs="*", type=Path, metavar="FILE", help=_FILES)
    entries = []
    for file in [LEDGER] * LEDGER.exists() + parser.parse_args().files:
        try:
            entries += read(file)
        except (OSError, ValueError, msgspec.DecodeError) as error:
            parser.error(f"cannot read {file}: {error}. Name {_FILES}")
    entries = merged(entries)
    PAGE.write_text(filled(PAGE.read_text(), entries))
    LEDGER.write_bytes(msgspec.json.Encoder().encode_lines(entries))
    for earlier in set(LEDGER.parent.glob("*.*.*.jsonl")) - {LEDGER}:
        earlier.unlink()
    print(f"{PAGE} has the figures of {len(entries)} runs. Commit it with {LEDGER}.")


if __name__ == "__main__":
    main()
