"""The simulator.

python -m sim --seed N                        one seed of the standard campaign, with its timeline
python -m sim campaign --seeds 0..99 --jobs 2 many seeds; failing schedules are shrunk
python -m sim --life --seed N                 the same for the campaign of ordinary life
python -m sim replay 'SCHEDULE' --seed N      a schedule of faults, as printed by a campaign
python -m sim grid                            every small schedule: one fault and one client action
python -m sim kept                            the regression schedules
python -m sim mutations                       inject bugs and report which checker finds each
python -m sim speed                           simulated seconds per second, with 1,000 gateways
python -m sim SCENARIO --seed N               a scripted scenario, with its timeline
python -m sim SCENARIO --seeds 0..49          many seeds of a scenario; `all` runs every scenario
"""

import argparse
import sys
import time
from functools import partial

from sim.addresses.campaign import draw_service_schedule, draw_sites_schedule
from sim.campaigns.kept import draw_near_kept, kept_schedules, look_through
from sim.campaigns.marks import MarkError
from sim.campaigns.output_paths import output_directory, output_file
from sim.campaigns.runner import Draw, campaign, shrink_seed
from sim.campaigns.speed import measure
from sim.campaigns.standard import draw_schedule
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.few_faults import draw_few_faults
from sim.faults.schedule import Schedule, ScheduleError, parse_schedule
from sim.grid.runner import run_grid
from sim.grid.schedules import CLIENTS, FAULTS, METHODS, ROWS
from sim.judge.play import judge
from sim.judge.timeline import LEGEND, Timeline, draw_timeline
from sim.life.campaign import draw_life_schedule
from sim.mutations.mutation import SEEDS_MAX
from sim.mutations.table import print_table
from sim.scenarios import SCENARIOS, Scenario
from sim.scenarios.scenario import Outcome, run
from sim.tickets.campaign import draw_ticket_schedule
from sim.tracking.campaign import draw_tracking_schedule


def main(arguments: list[str] | None = None) -> int:
    """Return 0 if no checker found a violation."""
    parser = argparse.ArgumentParser(
        prog="python -m sim", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--seed", type=int, dest="standard_seed", help="one seed of the standard campaign")
    parser.add_argument("--life", action="store_true", dest="is_life", help="with --seed: of ordinary life")
    commands = parser.add_subparsers(dest="command")
    _add_campaign(commands.add_parser("campaign", help="many seeds of the standard campaign"))
    _add_replay(commands.add_parser("replay", help="a schedule of faults"))
    _add_grid(commands.add_parser("grid", help="every schedule with one fault and one client action"))
    _add_kept(commands.add_parser("kept", help="the regression schedules"))
    _add_mutations(commands.add_parser("mutations", help="plant bugs, and check that they are found"))
    _add_speed(commands.add_parser("speed", help="how fast the simulator is"))
    for name in [*SCENARIOS, "all"]:
        summary = SCENARIOS[name].summary if name in SCENARIOS else "every scenario, one after the other"
        _add_scenario(commands.add_parser(name, help=summary))
    options = parser.parse_args(arguments)
    if options.command is None and options.standard_seed is None:
        parser.print_help()
        return 2
    if options.command is None:
        draw = draw_life_schedule if options.is_life else draw_schedule
        return _draw(draw(options.standard_seed), options.standard_seed)
    try:
        judged: int = options.run(options)
    except (ScheduleError, MarkError) as error:
        parser.error(str(error))
    return judged


def _add_campaign(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--seeds", type=_seeds, default=range(100), metavar="FIRST..LAST")
    parser.add_argument("--jobs", type=_jobs, default=1, help="number of processes")
    parser.add_argument("--seconds", type=float, help="start no new seed after this time")
    parser.add_argument("--faults", type=int, choices=(1, 2, 3), help="keep only so many faults of each seed")
    parser.add_argument("--shrink", type=int, default=1, help="number of failing seeds to shrink")
    parser.add_argument(
        "--keep",
        type=output_directory,
        metavar="DIR",
        help="write the shrunk schedules to this directory, such as tests/sim/found; created if missing",
    )
    parser.add_argument(
        "--near-kept",
        action="store_true",
        help="vary the timing of the regression schedules instead of drawing new ones",
    )
    parser.add_argument(
        "--service-addresses", action="store_true", help="clients connect to service addresses"
    )
    parser.add_argument("--sites", action="store_true", help="two data centres share a routed address")
    parser.add_argument(
        "--tickets", action="store_true", help="clients store tickets, and gateways keep few copies or none"
    )
    parser.add_argument("--life", action="store_true", help="ordinary life: lifetimes, sleepers, maintenance")
    parser.add_argument("--tracking", action="store_true", help="checks that the gateways track fail")
    parser.add_argument(
        "--without", metavar="MARK", help="skip the marked statement, to see which schedules depend on it"
    )
    parser.add_argument(
        "--record", type=output_file, metavar="FILE", help="append a summary for tests.report"
    )
    parser.set_defaults(run=_run_campaign)


def _add_replay(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("schedule", type=_schedule)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--shrink", action="store_true", help="shrink the schedule first, if it fails")
    parser.set_defaults(run=_run_replay)


def _add_grid(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--methods", nargs="+", choices=METHODS, default=METHODS)
    parser.add_argument("--faults", nargs="+", choices=FAULTS, default=FAULTS)
    parser.add_argument("--gateways", nargs="+", type=int, choices=(2, 3), default=(2, 3))
    parser.add_argument("--clients", nargs="+", choices=CLIENTS, default=CLIENTS)
    parser.add_argument("--fine", action="store_true", help="try about eight times as many timings")
    parser.add_argument("--seed", type=int, default=0, help="chooses the latencies and the kinds of client")
    parser.add_argument("--jobs", type=_jobs, default=1, help="number of processes")
    parser.set_defaults(run=_run_grid)


def _add_kept(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--only", nargs="+", default=[], metavar="NAME", help="run only these schedules")
    parser.add_argument("--aim", action="store_true", help="find new seeds for schedules that miss a mark")
    parser.add_argument(
        "--without", metavar="MARK", help="skip the marked statement, to see which schedules depend on it"
    )
    parser.set_defaults(run=_run_kept)


def _add_mutations(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--only", nargs="+", default=[], metavar="NAME", help="plant only these bugs")
    parser.add_argument("--jobs", type=_jobs, default=1, help="number of processes")
    parser.add_argument("--seeds", type=int, default=SEEDS_MAX, help="most seeds to try for each bug")
    parser.set_defaults(run=_run_mutations)


def _add_speed(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--gateways", type=int, default=1_000)
    parser.add_argument("--clients", type=int, default=20_000)
    parser.add_argument("--seconds", type=float, default=10, help="simulated seconds to measure")
    parser.set_defaults(run=_run_speed)


def _add_scenario(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--seed", type=int, help="one run, with its timeline")
    parser.add_argument("--seeds", type=_seeds, default=range(10), metavar="FIRST..LAST", help="many runs")
    parser.add_argument("--gateways", type=int, help="number of gateways (default: the scenario's)")
    parser.add_argument("--clients", type=int, help="number of clients")
    parser.add_argument("--trace", type=output_file, help="write every event of a single run to this file")
    parser.set_defaults(run=_run_scenarios)


def _run_campaign(options: argparse.Namespace) -> int:
    draws: dict[str, Draw] = {
        "near_kept": draw_near_kept,
        "life": draw_life_schedule,
        "tracking": draw_tracking_schedule,
        "sites": draw_sites_schedule,
        "service_addresses": draw_service_schedule,
        "tickets": draw_ticket_schedule,
    }
    kind = next((each for each in draws if getattr(options, each)), "standard")
    draw, kind = draws.get(kind, draw_schedule), kind.replace("_", " ")
    if options.faults:
        draw, kind = partial(draw_few_faults, draw, options.faults), f"{kind}, faults: {options.faults}"
    failed = campaign(
        options.seeds,
        jobs=options.jobs,
        seconds_max=options.seconds,
        shrunk_max=options.shrink,
        keep=options.keep,
        without=options.without,
        draw=draw,
        kind=kind + (f" without {options.without}" if options.without else ""),
        record=options.record,
    )
    return 1 if failed else 0


def _run_grid(options: argparse.Namespace) -> int:
    rows = [
        row
        for row in ROWS
        if row.method in options.methods
        and row.fault in options.faults
        and row.gateways in options.gateways
        and row.client in options.clients
    ]
    return 1 if run_grid(rows, seed=options.seed, is_fine=options.fine, jobs=options.jobs) else 0


def _run_kept(options: argparse.Namespace) -> int:
    chosen = tuple(kept for kept in kept_schedules() if not options.only or kept.path.stem in options.only)
    return 1 if look_through(chosen, aims=options.aim, without=options.without) else 0


def _run_mutations(options: argparse.Namespace) -> int:
    return 1 if print_table(options.only, jobs=options.jobs, seeds_max=options.seeds) else 0


def _run_speed(options: argparse.Namespace) -> int:
    measure(gateways=options.gateways, clients=options.clients, simulated_s=options.seconds)
    return 0


def _run_replay(options: argparse.Namespace) -> int:
    schedule = options.schedule
    if options.shrink:
        violation = judge(schedule, options.seed)[0].violation
        if violation is not None:
            schedule = shrink_seed(schedule, options.seed, violation.checker)
    return _draw(schedule, options.seed)


def _draw(schedule: Schedule, seed: int) -> int:
    lines = list(draw_timeline(schedule, seed))
    print("\n".join(lines))
    return 1 if any(line.startswith("VIOLATED") for line in lines) else 0


def _run_scenarios(options: argparse.Namespace) -> int:
    scenarios = list(SCENARIOS.values()) if options.command == "all" else [SCENARIOS[options.command]]
    if options.seed is not None:
        return max(_run_one(scenario, options) for scenario in scenarios)
    return max(_run_many(scenario, options) for scenario in scenarios)


def _run_one(scenario: Scenario, options: argparse.Namespace) -> int:
    sizes = {"gateways": options.gateways, "clients": options.clients}
    if options.trace is None:
        outcome = run(scenario, options.seed, make_watchers=(Timeline,), **sizes)
    else:
        with options.trace.open("w") as copy:
            outcome = run(scenario, options.seed, make_watchers=(Timeline,), copy_trace_to=copy, **sizes)
    trace = outcome.cluster.trace
    print(f"{scenario.name}: {scenario.summary}\n")
    print("\n".join(trace.lines()))
    print("\n" + "\n".join(trace.chart()))
    print("\n" + LEGEND)
    print(f"trace {trace.digest()}, {outcome.cluster.clock.steps} events")
    return _judge(outcome)


def _run_many(scenario: Scenario, options: argparse.Namespace) -> int:
    started_s = time.perf_counter()
    simulated_ns = failures = 0
    for seed in options.seeds:
        outcome = run(scenario, seed, gateways=options.gateways, clients=options.clients)
        simulated_ns += outcome.cluster.clock.now_ns
        failures += _judge(outcome, quiet=True)
    took_s = time.perf_counter() - started_s
    speed = simulated_ns / SECOND_NS / took_s
    print(
        f"{scenario.name:<20} {len(options.seeds)} seeds, {failures} violations, {took_s:.1f} s "
        f"({speed:.0f} simulated seconds a second)"
    )
    return 1 if failures else 0


def _judge(outcome: Outcome, *, quiet: bool = False) -> int:
    if outcome.violation is not None:
        print(f"VIOLATED {outcome.violation}\n  again: {outcome.reproduction}")
        return 1
    if not quiet:
        print("nothing violated")
    return 0


def _schedule(text: str) -> Schedule:
    try:
        return parse_schedule(text)
    except ScheduleError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def _seeds(text: str) -> range:
    first, separator, last = text.partition("..")
    try:
        seeds = range(int(first), int(last if separator else first) + 1)
    except ValueError:
        seeds = range(0)
    if not seeds:
        raise argparse.ArgumentTypeError("seeds are FIRST..LAST, and the first is not above the last")
    return seeds


def _jobs(text: str) -> int:
    if not text.isdecimal() or not int(text):
        raise argparse.ArgumentTypeError("give a positive number of processes")
    return int(text)


if __name__ == "__main__":
    sys.exit(main())
