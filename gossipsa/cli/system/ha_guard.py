"""`gossipsa ha-guard`: protects the HA link. The units and the package's scripts run most actions."""

import argparse
import os
import signal
from pathlib import Path

from gossipsa.backends.ha_guard.attachment import attach, detach
from gossipsa.backends.ha_guard.protection import inspect_protection
from gossipsa.backends.ha_guard.sockets import make_exclusive
from gossipsa.backends.kernel.architecture import require_supported
from gossipsa.backends.strongswan.settings import HA_LOCAL, HA_PORT, HA_REMOTE
from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.asking import add_config
from gossipsa.errors import GossipsaError
lazy from gossipsa.backends.ha_guard import removal
lazy from gossipsa.backends.ha_guard.charon_users import trusted_uids
lazy from gossipsa.backends.ha_guard.removal import restore_charon_settings
lazy from gossipsa.cli.common.advice import advise
lazy from gossipsa.daemon.config import load_configuration
lazy from gossipsa.daemon.process.shared_ha_socket import KEEPER, share_ha_socket
lazy from gossipsa.daemon.process.supervisor import HA_SOCKET_NAME, inherited_sockets

# The guard delays the boot, so each action imports what it needs.


def add_ha_guard(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "charon's ha plugin sends clients' keys to gossipsa over UDP on loopback: the HA link. The guard is "
        "a cgroup BPF program that keeps other local users off that port. The package manages the guard, so "
        "you normally need only `status`.",
        examples=[("Check that the keys are protected", "sudo gossipsa ha-guard status")],
    )
    actions = parser.add_subparsers(title="actions", required=True, metavar="ACTION")
    for name, add, summary in (
        ("status", _add_status, "Check that no other local user can reach the HA link."),
        ("attach", _add_attach, f"Reserve UDP port {HA_PORT} for root and charon until the next reboot."),
        ("detach", _add_detach, "Remove the guard. Local users can then read keys that charon sends."),
        ("hold", _add_hold, "Make the HA socket exclusive (used by gossipsa-hold.service)."),
        ("keep", _add_keep, "Keep the HA socket open while the daemon restarts, without systemd."),
        (
            "disable-charon",
            _add_disable,
            "Before uninstalling: disable the charon settings that `init` wrote.",
        ),
        ("restore-charon", _add_restore, "After reinstalling: undo `disable-charon`."),
    ):
        add(actions.add_parser(name, help=summary, description=summary, allow_abbrev=False))


def _add_status(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "The exit status is 1 if the guard is not attached or another user has a socket on the HA link.",
        examples=[("Check the guard", "sudo gossipsa ha-guard status")],
    )
    add_config(parser)
    parser.set_defaults(command=_status)


def _status(options: argparse.Namespace) -> None:
    charon = load_configuration(options.config).charon if os.access(options.config, os.R_OK) else None
    protection = inspect_protection(charon.ha_local, charon.ha_remote) if charon else inspect_protection()
    if problems := protection.problems():
        raise GossipsaError("\ngossipsa: ".join(problems))
    print(f"the guard is attached, and no other user has a socket on the HA link (UDP port {HA_PORT})")


def _add_attach(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "gossipsa-ha-guard.service runs this at boot.",
        examples=[
            (
                "Also allow a charon that runs as the user `ipsec`",
                "sudo gossipsa ha-guard attach --user ipsec",
            )
        ],
    )
    parser.add_argument(
        "--user",
        action="append",
        default=[],
        metavar="NAME",
        help="also allow this user; root and the User= of charon's systemd unit are always allowed",
    )
    parser.set_defaults(command=_attach)


def _attach(options: argparse.Namespace) -> None:
    require_supported()
    uids = sorted(trusted_uids(options.user))
    attach(HA_PORT, uids)
    print(f"UDP port {HA_PORT} is reserved for uid {', '.join(map(str, uids))}")
    for problem in inspect_protection().problems():
        advise(f"warning: {problem}")


def _add_detach(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "While charon's ha plugin is loaded, any local user could then read clients' keys.",
        examples=[("Remove the guard", "sudo gossipsa ha-guard detach")],
    )
    parser.set_defaults(command=_detach)


def _detach(_: argparse.Namespace) -> None:
    detach()
    print(f"UDP port {HA_PORT} is no longer guarded")


def _add_hold(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Works only when systemd passes the socket.",
        examples=[("The command of gossipsa-hold.service", "gossipsa ha-guard hold")],
    )
    parser.set_defaults(command=_hold)


def _hold(_: argparse.Namespace) -> None:
    inherited = inherited_sockets(os.environ, pid=os.getpid()).get(HA_SOCKET_NAME)
    if inherited is None:
        raise GossipsaError("no HA socket was passed. Run `systemctl start gossipsa.socket` instead")
    with inherited:
        make_exclusive(inherited)
    print("the HA socket is now exclusive: no other socket can share its port")


def _add_keep(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Runs until it is terminated. It replaces gossipsa.socket in a container: the port stays bound, and "
        "charon's messages queue, while either this command or the daemon restarts.",
        examples=[
            ("Keep the socket for `gossipsa run --share-ha-socket /run/ha`", "gossipsa ha-guard keep /run/ha")
        ],
    )
    add_config(parser)
    parser.add_argument(
        "directory", type=Path, metavar="DIRECTORY", help="the directory of `gossipsa run --share-ha-socket`"
    )
    parser.set_defaults(command=_keep)


def _keep(options: argparse.Namespace) -> None:
    charon = load_configuration(options.config).charon if os.access(options.config, os.R_OK) else None
    local, remote = (charon.ha_local, charon.ha_remote) if charon else (HA_LOCAL, HA_REMOTE)
    endings = {signal.SIGTERM, signal.SIGINT}
    signal.pthread_sigmask(signal.SIG_BLOCK, endings)
    with share_ha_socket(options.directory, KEEPER, local=local, remote=remote):
        print(f"keeping the HA socket {local} open, and offering it in {options.directory}", flush=True)
        signal.sigwait(endings)


def _add_disable(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Renames the settings file that `gossipsa init` wrote, so that charon stops sending keys after its "
        "next restart. Removing the package runs this with `--force`.",
        examples=[("Prepare to uninstall gossipsa by hand", "sudo gossipsa ha-guard disable-charon")],
    )
    parser.add_argument(
        "--force",
        action="store_true",
        help="only warn if charon loses its pools, and also disable the HA link in your own files",
    )
    parser.set_defaults(command=_disable)


def _disable(options: argparse.Namespace) -> None:
    if options.force:
        for consequence in removal.force_charon_settings_off():
            advise(f"warning: {consequence}")
    elif file := removal.disable_charon_settings():
        print(
            f"charon's settings for gossipsa were renamed to {file}. charon stops sending keys when it is "
            "next restarted"
        )
    else:
        print("charon has no settings file from `gossipsa init`, so there is nothing to disable")
    removal.require_running_charon_guarded()


def _add_restore(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Reinstalling the package runs this.",
        examples=[("Restore charon's settings", "sudo gossipsa ha-guard restore-charon")],
    )
    parser.set_defaults(command=_restore)


def _restore(_: argparse.Namespace) -> None:
    if file := restore_charon_settings():
        print(f"{file} was restored. charon reads it when it is next restarted")
    else:
        print("nothing was restored: there is no disabled settings file, or a new one has replaced it")
