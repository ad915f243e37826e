"""Prints what commands of the gossipsa in the working directory print with `--json`, as one JSON object.

    python -P .../tests/releases/printed.py CONFIGURATION COMMAND...

A command that the release lacks is left out.
"""

import contextlib
import io
import json
import sys

sys.path.insert(0, "")

from gossipsa.cli import main


def printed(command, configuration):
    with contextlib.redirect_stdout(io.StringIO()) as text, contextlib.suppress(SystemExit):
        main([*command.split(), "--json", "--config", configuration])
    try:
        return json.loads(text.getvalue())
    except ValueError:
        return [json.loads(line) for line in text.getvalue().splitlines()] or None


if __name__ == "__main__":
    found = {command: printed(command, sys.argv[1]) for command in sys.argv[2:]}
    json.dump({command: value for command, value in found.items() if value is not None}, sys.stdout)
