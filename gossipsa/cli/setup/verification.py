"""The end of a setup: compares the gateways, and runs the failover drills."""

from collections.abc import Callable, Iterator

import trio

from gossipsa.cli.common.asking import ask
from gossipsa.cli.operate.verify import render, run_drills, summary
from gossipsa.cli.setup.mesh import comes_true, examine_mesh, status_of
from gossipsa.cli.setup.plan.survey import survey_host
from gossipsa.cli.setup.terminal import say
from gossipsa.core.swim.settings import LAN
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.doctor.comparison import compare
from gossipsa.daemon.features.arrivals.links import connected_networks
from gossipsa.daemon.features.drills.pools import drill_pools, internet_gap
from gossipsa.daemon.finding_codes import Code
from gossipsa.errors import GossipsaError
from gossipsa.status import Verification

_RETRY_S = 3.0
"""A gateway whose charon has just restarted needs a few seconds to become a standby again."""
_LAN_ROUND_TRIP_MS = 100


def verify_mesh(configuration: Configuration, move_addresses: Callable[[], None]) -> None:
    """Say whether failover works, or why that is not known yet. Raises GossipsaError if it does not."""
    config = configuration.file
    if not status_of(config).members:
        say("Failover is not verified yet: that needs a second gateway.")
        return
    if not comes_true(lambda: any(each.state == "alive" for each in status_of(config).members)):
        raise GossipsaError("failover is not verified: no other gateway is up. Run `gossipsa doctor`")
    # The daemon would otherwise keep what it found before charon's restart, and alarm the other gateways.
    ask(config, "doctor", about="fresh")
    mesh = examine_mesh(config)
    if waiting := mesh.with_problem(Code.NO_HA_PLUGIN):
        say(f"Failover is not verified yet: run `gossipsa setup` again on {', '.join(waiting)}.")
        return
    move_addresses()
    works = True
    if configuration.verify.targets:
        works = _run_drills(configuration)
    else:
        say(*drill_advice(configuration))
    status = status_of(configuration.file)
    distant = [each.name for each in status.members if (each.round_trip_ms or 0) > _LAN_ROUND_TRIP_MS]
    if distant and configuration.gateway.swim == LAN:
        say(
            f"warning: a round trip to {', '.join(distant)} takes more than {_LAN_ROUND_TRIP_MS} ms. If that "
            "lasts, run on each gateway: gossipsa setup --set swim.profile=wan"
        )
    problems: list[str] = []

    def is_sound() -> bool:
        problems[:] = _problems(configuration, status.name)
        return not problems

    if not (comes_true(is_sound, every_s=_RETRY_S, within_s=2 * _RETRY_S) and works):
        raise GossipsaError(
            "\n  ".join(
                ["gossipsa is set up, but a check failed. Fix it, and run this command again", *problems]
            )
        )


def drill_advice(configuration: Configuration) -> Iterator[str]:
    """Say how to turn the drills on. An address beside a range may be another host's, so none is guessed."""
    yield "Failover is not verified: drills need a host that clients can reach. Run on each gateway:"
    files = survey_host(configuration.charon.vici_path if configuration.charon else None).files
    lans = [network for network, _ in trio.run(connected_networks)]
    pools = drill_pools(files, configuration.verify.addresses, lans=lans)
    if pools and all(each.reserved for each in pools):
        yield "  gossipsa setup --target ADDRESS"
    else:
        lacking = ", ".join(each.name for each in pools if not each.reserved) or "your clients"
        yield """  gossipsa setup --target ADDRESS --set 'verify.addresses=["UNUSED"]'"""
        yield f"UNUSED must be routed like {lacking}, be outside all pools, and differ on each gateway."
    if gap := internet_gap(pools, ()):
        yield f"Repeat --target for {gap}."


def _run_drills(configuration: Configuration) -> bool:
    tries: list[Verification] = []

    def passes() -> bool:
        tries.append(run_drills(configuration.file))
        return tries[-1].works

    say("\nTesting failover with a synthetic client.")
    works = comes_true(passes, every_s=_RETRY_S)
    say(summary(tries[-1].results), "", *render(tries[-1].results))
    return works


def with_other_groups(configuration: Configuration) -> list[str]:
    """The gateways that have one of this gateway's address groups with other members."""
    groups = {
        name: [{first, *others} for first, others in each.digest.linked.items()]
        + [{address} for address in each.digest.service_addresses if address not in each.digest.linked]
        for name, each in examine_mesh(configuration.file).examinations.items()
    }
    ours = groups.pop(status_of(configuration.file).name, [])
    return sorted(
        name
        for name, theirs in groups.items()
        if any(one != other and one & other for one in ours for other in theirs)
    )


def _problems(configuration: Configuration, own: str) -> list[str]:
    """What a drill cannot see, such as a missing certificate, or connections that differ between gateways."""
    examinations = examine_mesh(configuration.file).examinations
    digests = {name: each.digest for name, each in examinations.items()}
    findings = [(name, finding) for name, each in examinations.items() for finding in each.findings]
    if own in digests:
        findings += [(each.gateway or own, each) for each in compare(digests, own=own, is_complete=False)]
    return [f"{name}: {each.cause}; {each.remedy}" for name, each in findings if each.severity == "problem"]
