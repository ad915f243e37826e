"""`python -m examples.playground [--simulated] [--clients 200] [--gateways 5] [--port 7948]`."""

import argparse
import sys
from collections.abc import Callable, Sequence

from examples.playground.simulated import SimulatedPlayground
from gossipsa.cli.demo.arguments import (
    PLAYGROUND_GATEWAYS_MIN,
    add_mesh_arguments,
    add_port,
    check_playground,
)
from gossipsa.cli.demo.playground import DaemonPlayground
from gossipsa.cli.demo.playground_page import Mesh, serve_playground
from gossipsa.errors import GossipsaError

_EXIT_INTERRUPTED = 130


def main(arguments: Sequence[str] | None = None) -> int:
    """Serve the page until Ctrl-C, and return the exit status."""
    parser = argparse.ArgumentParser(
        prog="python -m examples.playground", description="Kill, pause and disconnect gateways in a browser."
    )
    parser.add_argument("--simulated", action="store_true", help="use the simulator instead of real daemons")
    add_mesh_arguments(parser, gateways_min=PLAYGROUND_GATEWAYS_MIN)
    add_port(parser)
    options = parser.parse_args(arguments)
    check_playground(parser, options)
    kind: Callable[..., Mesh] = SimulatedPlayground if options.simulated else DaemonPlayground
    try:
        serve_playground(kind(gateways=options.gateways, clients=options.clients), port=options.port)
    except GossipsaError as error:
        print(f"playground: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return _EXIT_INTERRUPTED
    return 0


if __name__ == "__main__":
    sys.exit(main())
