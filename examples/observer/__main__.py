"""The command line of the observer."""

import argparse
import asyncio
import signal
import sys
from importlib.util import find_spec
from ipaddress import ip_address
from pathlib import Path

from examples.observer.form import Garbage
from examples.observer.identity import Acquaintances, read_files
from examples.observer.introductions import Endpoint
from examples.observer.observer import Observer
from examples.observer.screen import Screen
from examples.observer.sockets import Sockets

_DESCRIPTION = """\
Joins a mesh of gossipsa gateways, and shows who is in it: a table on a terminal, a line for each change
elsewhere. It needs the packages msgpack and pynacl, and nothing of gossipsa.

With --ike it is also a standby: it keeps copies, and takes over the demo clients of a gateway that dies. That
needs the package cryptography too. Use --ike only in a demo mesh: the observer refuses to serve real clients,
but it would receive their keys.
"""
_EPILOG = """\
Issue a mesh identity for it, as for a gateway:

  gossipsa genkey --out observer.key                            prints a request
  gossipsa authority issue --key authority.key --trust trust --name observer --out observer.identity \\
      --request gossipsa-request:...

and run it where the gateways reach it, over UDP and TCP:

  python -m examples.observer --key observer.key --identity observer.identity --trust trust \\
      --listen 192.0.2.50:7946 192.0.2.10:7946 192.0.2.20:7946

Ctrl-C or SIGTERM makes it leave the mesh. If it serves clients, it just exits, so that they fail over.

Exit status: 0 after leaving, 1 if its mesh identity is revoked or used by another host, 2 for invalid input.
"""


def _endpoint(text: str) -> Endpoint:
    address, _, port = text.rpartition(":")
    try:
        endpoint = Endpoint(str(ip_address(address.strip("[]"))), int(port))
    except ValueError:
        endpoint = Endpoint("", 0)
    if not 0 < endpoint.port < 1 << 16:
        raise argparse.ArgumentTypeError(f"{text!r}: write it as 192.0.2.10:7946 or [2001:db8::10]:7946")
    return endpoint


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        "python -m examples.observer", description=_DESCRIPTION, epilog=_EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )  # fmt: skip
    for name, what in (
        ("key", "private key, as `gossipsa genkey` made it"),
        ("identity", "identity, as `gossipsa authority issue` printed it"),
        ("trust", "trust list of the mesh"),
    ):
        parser.add_argument(f"--{name}", type=Path, required=True, metavar="FILE", help=what)
    parser.add_argument(
        "--listen", type=_endpoint, required=True, metavar="ADDRESS:PORT", help="own address, UDP and TCP"
    )
    parser.add_argument(
        "--advertise",
        type=_endpoint,
        metavar="ADDRESS:PORT",
        help="address at which gateways reach it, behind a NAT",
    )
    parser.add_argument(
        "--ike",
        type=_endpoint,
        metavar="ADDRESS:PORT",
        help="be a standby, with IKE and ESP in UDP at this address; the port must be the gateways' IKE port",
    )
    parser.add_argument(
        "seeds", type=_endpoint, nargs="+", metavar="SEED", help="address and port of a gateway"
    )
    arguments = parser.parse_args()
    if arguments.ike and ip_address(arguments.ike.address).is_unspecified:
        parser.error(f"--ike {arguments.ike}: give the address to which clients are to be redirected")
    if arguments.ike and find_spec("cryptography") is None:
        parser.error("--ike needs the package cryptography: pip install cryptography")
    return arguments


async def _run(arguments: argparse.Namespace, acquaintances: Acquaintances) -> int:
    own = arguments.advertise or arguments.listen
    observer = Observer(acquaintances, own=own, seeds=arguments.seeds)
    roles = None
    if arguments.ike:
        from examples.observer.standby.roles import Roles  # noqa: PLC0415 - only this needs cryptography

        roles = Roles(observer, arguments.ike)
    stop = asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, stop.set)
    await Sockets(observer, arguments.listen, Screen(observer, acquaintances, roles).show, roles).run(stop)
    if observer.end_reason:
        print(f"observer: {observer.end_reason}", file=sys.stderr)
    return int(bool(observer.end_reason))


def main() -> int:
    arguments = _arguments()
    try:
        return asyncio.run(_run(arguments, read_files(arguments.key, arguments.identity, arguments.trust)))
    except (Garbage, OSError) as error:
        print(f"observer: {error}", file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main())
