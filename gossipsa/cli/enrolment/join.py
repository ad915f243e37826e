"""`gossipsa join`: installs the authority's token, starts gossipsa, and checks charon."""

import argparse
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from gossipsa.backends.services import (
    ADDRESSES_UNIT,
    CHARON_UNITS,
    GOSSIPSA_UNITS,
    enable,
    has_systemd,
    restart,
    start_gossipsa,
    unit_that_runs,
)
from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.advice import advise, date
from gossipsa.cli.common.asking import add_config, ask_summary
from gossipsa.cli.enrolment.precautions import add_precautions, missing_spi_range
from gossipsa.cli.setup.plan.options import SetupOptions
from gossipsa.cli.setup.plan.plan import FilePlan, read_if_present
from gossipsa.cli.setup.plan.plan_view import advise_steps, advise_warnings
from gossipsa.cli.setup.plan.planner import preparations
from gossipsa.cli.setup.plan.restart import restart_cost, why_restart
from gossipsa.cli.setup.plan.survey import HostSurvey, survey_host
from gossipsa.cli.setup.plan.toml_edit import set_key
from gossipsa.cli.setup.plan.vrrp_plan import retirement
from gossipsa.config_files.seeds import SeedName
from gossipsa.daemon.admin.admin_client import DaemonUnreachableError
from gossipsa.daemon.config import Configuration, load_configuration
from gossipsa.errors import CallerError, ConfigurationError, GossipsaError
from gossipsa.identifiers import Endpoint
from gossipsa.key_files import (
    identity_text,
    pasted_or_saved,
    read_gateway_keys,
    read_identity,
    read_trust_list,
    take_text,
    trust_list_text,
    write_file,
)
from gossipsa.wire.codec import encode
from gossipsa.wire.enrolment import Invitation, decode_token
from gossipsa.wire.identity import EnrolledIdentity
from gossipsa.wire.keyring import Keyring
from gossipsa.wire.text_form import TextKind, to_text

_WAIT_S = 30.0
_POLL_S = 0.2
_ENROLMENT_CAUSES = (
    ". The gateways also refuse an enrolment key that is revoked or used up: look for "
    "`identity-refused` in their logs"
)


def add_join(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Installs the mesh identity, the trust list and the seeds from the token. Under systemd it then "
        "enables and starts gossipsa, and waits for another gateway to answer. If charon needs a restart, "
        "`join` restarts it only when that interrupts no client; otherwise it tells you to.",
        examples=[
            ("Join with a pasted token", "sudo gossipsa join 'gossipsa-token:...'"),
            ("Install the token from a file, and start nothing", "sudo gossipsa join --no-start gw1.token"),
        ],
    )
    add_config(parser)
    parser.add_argument(
        "token",
        nargs="+",
        metavar="TOKEN",
        help="the output of `gossipsa authority admit`, a file that contains it, or - for standard input",
    )
    add_start_options(parser)
    parser.set_defaults(command=_join)


def add_start_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `install_and_start`."""
    parser.add_argument(
        "--no-start", action="store_true", help="write the files, but do not start gossipsa or restart charon"
    )
    parser.add_argument(
        "--no-wait",
        action="store_true",
        help="do not wait for another gateway to answer; for hosts that may start before their seeds",
    )
    parser.add_argument(
        "--restart-charon",
        action="store_true",
        help="if charon needs a restart, restart it even if that disconnects clients",
    )


def _join(options: argparse.Namespace) -> None:
    install_and_start(options, _take_token(options.token))


def install_and_start(
    options: argparse.Namespace, invitation: Invitation, *, is_reconfigured: bool = True
) -> None:
    """Install a mesh identity, start gossipsa, and check charon.

    Args:
        is_reconfigured: False leaves a running gossipsa alone, unless this call changes one of its files.
    """
    configuration = load_configuration(options.config)
    is_changed = install_identity(configuration, invitation)
    own, trust = invitation.identity, invitation.trust
    verb = "Installed" if is_changed else "Kept"
    print(f"{verb} the identity of {own.name} in mesh {trust.mesh}. It expires on {date(own.not_after_s)}.")
    advise(
        *(f"trusted authority: {to_text(TextKind.AUTHORITY, authority)}" for authority in trust.authorities)
    )
    if options.no_start or not has_systemd(GOSSIPSA_UNITS[0]):
        advise(f"gossipsa was not started. Run it under a supervisor: gossipsa run --config {options.config}")
        _prepare_charon(configuration, may_restart=False)
        return
    if is_changed or is_reconfigured or unit_that_runs(GOSSIPSA_UNITS[1:]) is None:
        start_gossipsa()
    if configuration.gateway.addresses.own and has_systemd(ADDRESSES_UNIT):
        enable(ADDRESSES_UNIT)
    add_precautions(missing_spi_range(configuration))
    _prepare_charon(configuration, may_restart=True, may_interrupt=options.restart_charon)
    if not options.no_wait:
        wait_for_others(options.config, invitation, configuration.gateway.mesh_endpoint)


def install_identity(configuration: Configuration, invitation: Invitation) -> bool:
    """Check and write the identity, trust list and seeds. Returns True if a file changed."""
    _check(configuration, invitation)
    return _write(configuration, invitation)


def _take_token(pieces: Sequence[str]) -> Invitation:
    text, file = pasted_or_saved(pieces)
    return take_text(TextKind.TOKEN, text, decode_token, whence=file or "the token")


def _check(configuration: Configuration, invitation: Invitation) -> None:
    """Refuse a token that gossipsa could not start with. Raises ConfigurationError."""
    identity, trust = invitation.identity, invitation.trust
    try:
        Keyring(
            keys=read_gateway_keys(configuration.private_key_file),
            identity=identity,
            trust=trust,
            unix_s=int(time.time()),
        )
    except CallerError as error:
        raise ConfigurationError(
            f"the token: {error}. Run `gossipsa init` to print this gateway's request again"
        ) from None
    present = _present(read_identity, configuration.identity_file)
    if present is None:
        return
    if (present.mesh, present.authority) != (identity.mesh, identity.authority) and not trust.has_known(
        present.authority
    ):
        raise ConfigurationError(
            f"this gateway is {present.name} of mesh {present.mesh}, but the token is for mesh "
            f"{identity.mesh} of another authority. To move it to that mesh, delete "
            f"{configuration.identity_file}, {configuration.trust_file} and "
            f"{configuration.state_directory}, and run this command again"
        )
    if present.not_before_s > identity.not_before_s:
        raise ConfigurationError(
            f"the token was issued on {date(identity.not_before_s)}, but {configuration.identity_file} is "
            "newer. Use the newest token"
        )


def _present[Read](read: Callable[[Path], Read], file: Path) -> Read | None:
    """The content of an existing file; None if it is missing or damaged, and so has to be written."""
    try:
        return read(file)
    except ConfigurationError:
        return None


def _write(configuration: Configuration, invitation: Invitation) -> bool:
    """Write the files that differ from the invitation. Returns True if there were any."""
    trust_file = configuration.trust_file
    present = _present(read_trust_list, trust_file)
    needs_trust = present is None or present.version < invitation.trust.version
    if needs_trust:
        write_file(trust_file, trust_list_text(encode(invitation.trust)))
    needs_identity = _present(read_identity, configuration.identity_file) != invitation.identity
    if needs_identity:
        write_file(configuration.identity_file, identity_text(encode(invitation.identity)))
    needs_seeds = bool(invitation.all_seeds) and not (configuration.gateway.seeds or configuration.seed_names)
    if needs_seeds:
        _fill_in_seeds(configuration.file, invitation.all_seeds)
    return needs_trust or needs_identity or needs_seeds


def _fill_in_seeds(file: Path, seeds: Sequence[Endpoint | SeedName]) -> None:
    """Set `[mesh] seeds`, and keep the rest of the file."""
    old = read_if_present(file) or ""
    try:
        new = set_key(old, "mesh", "seeds", [str(each) for each in seeds])
        FilePlan(file=file, old=old, new=new, keeps_format=True).write()
    except ConfigurationError as error:
        advise(f"warning: the seeds were not written to {file}: {error}")


def _prepare_charon(configuration: Configuration, *, may_restart: bool, may_interrupt: bool = False) -> None:
    """Check that charon runs with gossipsa's settings. Restart it if that interrupts nothing."""
    if configuration.charon is None:
        return
    vici = configuration.charon.vici_path
    survey = survey_host(vici)
    steps = _open_steps(survey, configuration)
    reason = why_restart(survey)
    unit = unit_that_runs(CHARON_UNITS) if may_restart and reason else None
    cost = restart_cost(survey) if reason else None
    if unit is not None and not steps and (cost is None or may_interrupt):
        restart(unit)
        advise(f"restarted {unit}" + ("" if cost else ", which had no clients"))
        survey = wait_for_charon(vici)
        if (reason := why_restart(survey)) or survey.charon is None:
            reason = reason or "charon is not running"
            steps.append(f"Find the cause in charon's log: journalctl -u {unit}")
    elif reason is not None:
        command = f"systemctl restart {unit}" if unit else "systemctl restart strongswan, or ipsec restart"
        steps += retirement(survey, configuration)
        steps.append(
            f"Restart charon once: {command}" + (f"\n{cost} Choose the time yourself." if cost else "")
        )
    elif survey.charon is None:
        reason = "charon is not running"
        steps.append("Start charon: systemctl start strongswan, or ipsec start")
    steps += [each for each in retirement(survey, configuration) if each not in steps]
    if reason is None:
        advise("charon runs with its ha plugin")
    else:
        advise(f"warning: failover does not work on this gateway yet: {reason}")
    if steps:
        advise_steps([*steps, "Check the result: gossipsa doctor"])


def _open_steps(survey: HostSurvey, configuration: Configuration) -> list[str]:
    """What the operator must do before a restart of charon is of any use."""
    options = SetupOptions(config=configuration.file)
    try:
        plan = preparations(survey, options, configuration)
    except ConfigurationError as error:
        return [str(error)]
    advise_warnings(plan.warnings)
    if any(each.is_changed for each in plan.files):
        return ["Run `gossipsa init` again: charon's settings are incomplete.", *plan.steps]
    return plan.steps


def wait_for_charon(vici: Path) -> HostSurvey:
    """Survey the host once charon answers, or after a timeout. starter returns before charon is up."""
    deadline_s = time.monotonic() + _WAIT_S
    while (survey := survey_host(vici)).charon is None and time.monotonic() < deadline_s:
        time.sleep(_POLL_S)
    return survey


def wait_for_others(config: Path, invitation: Invitation, own: Endpoint) -> None:
    """Wait until gossipsa has found another gateway. Raises GossipsaError after a timeout."""
    seeds = [seed for seed in invitation.all_seeds if seed != own]
    deadline_s = time.monotonic() + _WAIT_S
    alive: list[str] | None = None
    while not alive and time.monotonic() < deadline_s:
        try:
            members = ask_summary(config)["members"]
        except DaemonUnreachableError:
            time.sleep(_POLL_S)
            continue
        alive = sorted(member["name"] for member in members if member["state"] == "alive")
        if not seeds:
            break
        time.sleep(0 if alive else _POLL_S)
    if alive is None:
        raise GossipsaError("gossipsa was started, but does not answer. See `journalctl -u gossipsa`")
    if alive:
        print(f"gossipsa is running, and connected to {', '.join(alive)}.")
    elif not seeds:
        print("gossipsa is running. This is the first gateway of the mesh.")
    else:
        raise GossipsaError(
            f"no other gateway answered within {_WAIT_S:.0f} s. Check that UDP and TCP port {own.port} is "
            f"open in both directions between {own} and {', '.join(map(str, seeds))}. `gossipsa doctor` "
            "looks for other causes"
            + (_ENROLMENT_CAUSES if isinstance(invitation.identity, EnrolledIdentity) else "")
        )
