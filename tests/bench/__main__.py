"""Prints the benchmark tables: ratios of two things measured in one run, since machines differ.

    python -m tests.bench [TABLE ...] [--results DIRECTORY]
    python -m tests.bench failover [--real 1,50,500]
    python -m tests.bench mass [--invented 10000] [--login-ms 7] [--rows power_cut reboot]
    python -m tests.bench mesh [--sizes 8,16,32] [--repetitions 5] [--quick]
    python -m tests.bench state [--records 100000]
    python -m tests.bench takeover [--clients 100,1000,10000] [--takers 1,2,4]
    python -m tests.bench asking [--only PATTERN]
    python -m tests.bench sim simmesh [--full]

failover: gossipsa against a VRRP pair and reconnection. Needs Debian's `keepalived`.
mass: failovers and an ordinary day of a pair with thousands of clients, against plain strongSwan.
faults: power cut, reboot, charon's death and pulled cables on an installed pair, against keepalived.
move: clients moved by gossipsa, against connecting anew. Boots a kernel with ESP and stock strongSwan.
upkeep: takeover, restarts, drain and return of 1,000 and 4,000 invented clients in that lab.
tunnels: the takeover of 200 route-based tunnels, against 200 policy-based ones.
steering: what one public address adds to a packet, and to the takeover of 4,000 clients.
sweep: checking the routes and policies of 10,000 clients, and putting the routes back.
charon: 1,000 and 10,000 IKE_SAs put into a stock charon, found again, and taken out.
mesh: gossipsa's mesh, against Serf's (Debian's package `serf`). Needs iproute2 and iptables.
state: the state of many clients, against plain MessagePack and PyNaCl in one process.
takeover: very many clients of a dead gateway, against the same cryptography in one loop.
sessions: queries of a session log with a million sessions.
asking: every command, the metrics, the page and the API, with 10,000 clients against 10.
connections: replicating and writing connection tracking entries. Needs root and nftables.
netlink: gossipsa's own netlink encoders and decoders, against pyroute2's.
sim: the speed of the simulator, with whole gateways and clients.
simmesh: membership in simulated meshes over many sites, and Lifeguard's experiment.

The first nine need root. Raw results stay in the directory of results. If a table fails, the others still
run, and the exit status is 1.
"""

import argparse
import math
import sys
import traceback
from collections.abc import Callable, Iterator

import msgspec
from rich.console import Console
from rich.table import Table

from sim.campaigns.output_paths import output_directory
from sim.campaigns.speed import BENCH_SIZES as SPEED_SIZES
from sim.campaigns.speed import FULL_SIZES as SPEED_SIZES_FULL
from sim.campaigns.speed import speed_table
from sim.mesh.experiment import SIZES
from sim.mesh.tables import BENCH_SIZES, tables
from tests.bench import beside_charon, failover, mass, move_or_connect
from tests.bench.asking.table import asking_table
from tests.bench.connections import connections_table
from tests.bench.faults import faults_table
from tests.bench.mesh import beside_serf
from tests.bench.mesh.plan import QUICK, Plan
from tests.bench.mesh.table import mesh_table
from tests.bench.move_table import move_table
from tests.bench.netlink import netlink_table
from tests.bench.session_log import sessions_table
from tests.bench.state import measure as state
from tests.bench.state.measure import RECORDS, RECORDS_MIN
from tests.bench.state.table import state_table
from tests.bench.steering import steering_tables
from tests.bench.sweep import sweep_table
from tests.bench.takeover import measure as takeover
from tests.bench.takeover.table import takeover_table
from tests.bench.tunnels import tunnels_table
from tests.bench.upkeep import upkeep_table
from tests.lab.clock import use_real_clock


def main() -> int:
    options = _parser().parse_args()
    use_real_clock()
    console = Console(width=None if sys.stdout.isatty() else 140)
    failures = []
    for name in options.tables or _TABLES:
        try:
            for table in _TABLES[name](options):
                console.print(table)
        except Exception as error:
            # A whole run takes hours, and the tables are independent.
            traceback.print_exc()
            failures.append(f"{name} failed: {error}\n")
    sys.stderr.writelines(failures)
    return 1 if failures else 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("tables", nargs="*", metavar="TABLE", type=_table, help="all of them by default")
    parser.add_argument("--results", type=output_directory, default="out/bench")
    race = parser.add_argument_group("failover")
    race.add_argument("--real", type=_counts, default=failover.REAL, metavar="N,N,...")
    many = parser.add_argument_group("mass")
    many.add_argument("--invented", type=_counts, default=mass.SIZES, metavar="N,N,...")
    many.add_argument(
        "--login-ms", type=_positive, default=mass.LOGIN_MS, help="charon's CPU time for a login"
    )
    many.add_argument("--rows", nargs="+", choices=mass.ROWS, default=mass.ROWS)
    mesh = parser.add_argument_group("mesh")
    mesh.add_argument("--quick", action="store_true", help="some minutes, for the shape")
    mesh.add_argument("--sizes", type=_sizes, metavar="N,N,...", help="numbers of agents")
    mesh.add_argument(
        "--repetitions", type=int, metavar="N", help="of kills, stops, splits, boots and stalls"
    )
    state = parser.add_argument_group("state")
    state.add_argument(
        "--records",
        type=_records,
        default=RECORDS,
        metavar="N",
        help=f"clients of one gateway, default: {RECORDS}",
    )
    taken = parser.add_argument_group("takeover")
    taken.add_argument("--clients", type=_counts, default=takeover.SIZES, metavar="N,N,...")
    taken.add_argument("--takers", type=_counts, default=takeover.TAKERS, metavar="N,N,...")
    asking = parser.add_argument_group("asking")
    asking.add_argument("--only", default="", metavar="PATTERN", help="the rows that match")
    simulated = parser.add_argument_group("sim, simmesh")
    simulated.add_argument(
        "--full", action="store_true", help="up to 1,000 gateways, which takes an hour or more for each"
    )
    return parser


def _failover(options: argparse.Namespace) -> Iterator[Table]:
    yield failover.failover_table(options.results.resolve(), real=options.real)


def _positive(text: str) -> float:
    if not 0 < (number := float(text)) < math.inf:
        raise argparse.ArgumentTypeError(f"{text} is not a positive number")
    return number


def _mass(options: argparse.Namespace) -> Iterator[Table]:
    for clients in options.invented:
        yield from mass.mass_table(
            options.results.resolve(), clients, login_ms=options.login_ms, rows=options.rows
        )


def _faults(options: argparse.Namespace) -> Iterator[Table]:
    yield faults_table(options.results.resolve())


def _move(options: argparse.Namespace) -> Iterator[Table]:
    yield move_table(move_or_connect.measure(options.results.resolve()))


def _upkeep(options: argparse.Namespace) -> Iterator[Table]:
    yield upkeep_table(options.results.resolve())


def _tunnels(options: argparse.Namespace) -> Iterator[Table]:
    yield tunnels_table(options.results.resolve())


def _steering(options: argparse.Namespace) -> Iterator[Table]:
    return steering_tables(options.results.resolve())


def _sweep(options: argparse.Namespace) -> Iterator[Table]:
    yield sweep_table()


def _charon(options: argparse.Namespace) -> Iterator[Table]:
    yield beside_charon.charon_table(beside_charon.measure(beside_charon.SIZES))


def _mesh(options: argparse.Namespace) -> Iterator[Table]:
    plan = QUICK if options.quick else Plan()
    if options.sizes:
        at = plan.faults_at if plan.faults_at in options.sizes else options.sizes[0]
        plan = msgspec.structs.replace(plan, sizes=options.sizes, faults_at=at)
    if options.repetitions:
        times = options.repetitions
        plan = msgspec.structs.replace(plan, repetitions=times, boots=times, stalls=times)
    yield mesh_table(beside_serf.measure(plan, options.results.resolve()))


def _state(options: argparse.Namespace) -> Iterator[Table]:
    yield state_table(state.measure(options.records, options.results.resolve()))


def _takeover(options: argparse.Namespace) -> Iterator[Table]:
    found = takeover.measure(options.clients, options.takers, options.results.resolve())
    yield takeover_table(found)
    if lost := sum(each.lost for each in found):
        raise takeover.BenchError(f"{lost} clients were not served after their move")


def _sessions(options: argparse.Namespace) -> Iterator[Table]:
    yield sessions_table()


def _asking(options: argparse.Namespace) -> Iterator[Table]:
    yield asking_table(only=options.only)


def _connections(options: argparse.Namespace) -> Iterator[Table]:
    yield connections_table()


def _netlink(options: argparse.Namespace) -> Iterator[Table]:
    yield netlink_table()


def _simulator(options: argparse.Namespace) -> Iterator[Table]:
    yield speed_table(SPEED_SIZES_FULL if options.full else SPEED_SIZES)


def _simulated_mesh(options: argparse.Namespace) -> Iterator[Table]:
    return tables(sizes=SIZES if options.full else BENCH_SIZES, full=options.full)


_TABLES: dict[str, Callable[[argparse.Namespace], Iterator[Table]]] = {
    "failover": _failover,
    "mass": _mass,
    "faults": _faults,
    "move": _move,
    "upkeep": _upkeep,
    "tunnels": _tunnels,
    "steering": _steering,
    "sweep": _sweep,
    "charon": _charon,
    "mesh": _mesh,
    "state": _state,
    "takeover": _takeover,
    "asking": _asking,
    "sessions": _sessions,
    "connections": _connections,
    "netlink": _netlink,
    "sim": _simulator,
    "simmesh": _simulated_mesh,
}


def _table(name: str) -> str:
    # With `choices`, Python 3.11 refuses an empty list.
    if name not in _TABLES:
        raise argparse.ArgumentTypeError(f"choose from {', '.join(_TABLES)}")
    return name


def _sizes(text: str) -> tuple[int, ...]:
    sizes = tuple(int(part) for part in text.split(","))
    if not all(2 <= size <= 200 for size in sizes):
        raise argparse.ArgumentTypeError("a mesh has 2 to 200 agents here")
    return sizes


def _counts(text: str) -> tuple[int, ...]:
    counts = tuple(int(part) for part in filter(None, text.split(",")))
    if not all(1 <= count <= 60_000 for count in counts):
        raise argparse.ArgumentTypeError("1 to 60000")
    return counts


def _records(text: str) -> int:
    records = int(text)
    if not RECORDS_MIN <= records <= 1_000_000:
        raise argparse.ArgumentTypeError(f"{RECORDS_MIN} to 1000000 records")
    return records


if __name__ == "__main__":
    sys.exit(main())
