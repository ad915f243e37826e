"""Reads what a running systemd-networkd would delete when it restarts or reconfigures a link.

Sources: networkd.conf(5), systemd.network(5) and systemd.syntax(7).
"""

import re
import socket
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from gossipsa.backends import services
from gossipsa.config_files.input_files import file_bytes, is_directory, is_file, path_exists
from gossipsa.daemon.doctor.processes import is_running
from gossipsa.plain_text import saved_text

_PROCESS = "systemd-network"
"""The kernel keeps 15 characters of a program's name."""
_LINK_STATES = Path("/run/systemd/netif/links")
_DIRECTORIES = tuple(Path(each, "systemd") for each in ("/etc", "/run", "/usr/local/lib", "/usr/lib", "/lib"))
"""A file hides those with the same name in later directories."""
_BOOLEANS = {
    **dict.fromkeys(("1", "yes", "y", "true", "t", "on"), "yes"),
    **dict.fromkeys(("0", "no", "n", "false", "f", "off"), "no"),
}
_KEPT = {"static": "static", **dict.fromkeys(("dhcp", "dynamic"), "dynamic")}
_KEPT |= dict.fromkeys(("dhcp-on-stop", "dynamic-on-stop"), "dynamic-on-stop")
_DELETES_ROUTES_DESPITE_KEEP = frozenset((257, patch) for patch in range(4))
"""The releases in which `KeepConfiguration=yes` does not protect routes."""

type _Assignment = tuple[str, str]
"""`Section.Key`, and the value."""


class Link(NamedTuple):
    """A link that networkd manages."""

    file: Path
    """Its .network file."""
    keeps: str
    """`KeepConfiguration`: no, static, dynamic, dynamic-on-stop or yes."""


class Networkd(NamedTuple):
    links: Mapping[str, Link]
    """By name."""
    deletes_routes: bool
    deletes_rules: bool


def read_networkd() -> Networkd | None:
    """None if networkd is not running, or manages no link. Raises OSError."""
    if not is_running(_PROCESS):
        return None
    if not (links := dict(_managed_links())):
        return None
    cleans = any(link.keeps != "yes" for link in links.values())
    main = [file for each in _DIRECTORIES if path_exists(file := each / "networkd.conf")][:1]
    settings = _assignments([*main, *_drop_ins("networkd.conf.d")])
    return Networkd(
        links,
        deletes_routes=_last(settings, "Network.ManageForeignRoutes") != "no"
        and (cleans or services.systemd_release() in _DELETES_ROUTES_DESPITE_KEEP),
        deletes_rules=cleans and _last(settings, "Network.ManageForeignRoutingPolicyRules") != "no",
    )


def _managed_links() -> Iterator[tuple[str, Link]]:
    """networkd records which file matches each link. It leaves the loopback device's addresses alone."""
    names = {str(index): name for index, name in socket.if_nameindex() if name != "lo"}
    for state_file in sorted(each for each in _LINK_STATES.iterdir() if each.name in names):
        state = dict(line.partition("=")[::2] for line in _text(state_file).splitlines())
        if state.get("NETWORK_FILE") and state.get("ADMIN_STATE") != "unmanaged":
            file = Path(state["NETWORK_FILE"].strip('"'))
            settings = _assignments([file, *_drop_ins(f"network/{file.name}.d")])
            # netplan's `critical` writes this older setting.
            critical = _last(settings, "DHCP.CriticalConnection", "DHCPv4.CriticalConnection")
            keeps = _last(settings, "Network.KeepConfiguration", words=_KEPT) or critical or "no"
            yield names[state_file.name], Link(file, keeps)


def _drop_ins(name: str) -> list[Path]:
    """In the order of their names, whichever directory has them."""
    files: dict[str, Path] = {}
    for directory in (each / name for each in reversed(_DIRECTORIES)):
        if is_directory(directory):
            files |= {it.name: it for it in directory.iterdir() if re.fullmatch(r"[^.].*\.conf", it.name)}
    return [file for _, file in sorted(files.items()) if is_file(file)]


def _assignments(files: Iterable[Path]) -> list[_Assignment]:
    found = []
    for file in files:
        section = ""
        lines = (each for each in _text(file).splitlines() if not each.lstrip().startswith(("#", ";")))
        for line in map(str.strip, "\n".join(lines).replace("\\\n", " ").splitlines()):
            if line.startswith("["):
                section = line.strip("[]")
            else:
                key, _, value = line.partition("=")
                found.append((f"{section}.{key.strip()}", value.strip()))
    return found


def _last(settings: Iterable[_Assignment], *keys: str, words: Mapping[str, str] | None = None) -> str:
    """The last valid value, a boolean or one of `words`; empty if there is none."""
    values = (_BOOLEANS.get(it.lower()) or (words or {}).get(it) for key, it in settings if key in keys)
    return ["", *filter(None, values)][-1]


def _text(file: Path) -> str:
    return saved_text(file_bytes(file))
