"""`python -m examples.demo [--clients 200] [--gateways 5] [--out DIR]`.

The second part of `gossipsa demo`. It always writes the picture, by default as PNG. The exit status is 0 if
the failover succeeded, 1 if a check failed, and 2 if the demo could not be run.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path

from gossipsa.cli.demo.arguments import add_failover_arguments, add_mesh_arguments, demo_options
from gossipsa.cli.demo.run import run_until_interrupted
from gossipsa.errors import GossipsaError

_EXIT_NOT_RUN = 2
_EXIT_INTERRUPTED = 130


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the demo and return the exit status."""
    parser = argparse.ArgumentParser(
        prog="python -m examples.demo", description="Kill a gateway, and watch its clients fail over."
    )
    add_mesh_arguments(parser)
    add_failover_arguments(parser, out=Path("out/demo"), picture_format="png")
    options = demo_options(parser, parser.parse_args(arguments))
    try:
        return 0 if run_until_interrupted(options).is_success else 1
    except GossipsaError as error:
        print(f"The demo could not be run: {error}", file=sys.stderr)
        return _EXIT_NOT_RUN
    except KeyboardInterrupt:
        return _EXIT_INTERRUPTED


if __name__ == "__main__":
    sys.exit(main())
