"""Checks the settings of children that only swanctl.conf or ipsec.conf shows, and VICI does not. No IO."""

import re
from collections.abc import Collection, Iterator, Mapping

from gossipsa.backends.strongswan.files.charon_configuration import CharonConfiguration, Source
from gossipsa.findings import Check, Finding, named, problem, warning

_CONNECTIONS, _CHILDREN = "connections.", ".children."
_HIDDEN = re.compile(r"(?<![\w./-])/(?:home|tmp|var/tmp|run/user)/")
_NO_SCRIPT = (
    "the updown command uses /home, /run/user or a temporary directory, which gossipsa.service hides, so it "
    "fails for clients that move here or away"
)
_WITHOUT_SCRIPT = "move the script to /usr/local/sbin or /etc: see docs/reference/applications.md"


def check_children(settings: Mapping[str, str], *, interface_ids: Collection[int]) -> Iterator[Finding]:
    """Find settings in swanctl.conf that keep clients from working here after a failover.

    Args:
        settings: of swanctl.conf, by dotted names.
        interface_ids: of the host's XFRM interfaces.
    """
    with_script: dict[str, None] = {}
    without_interface: dict[str, dict[str, None]] = {}
    for name, value in settings.items():
        connection, _, rest = name.removeprefix(_CONNECTIONS).partition(_CHILDREN)
        child, _, key = rest.rpartition(".")
        if not child or not name.startswith(_CONNECTIONS):
            continue
        where = f"{connection}/{child}"
        if key == "updown" and _HIDDEN.search(value):
            with_script[where] = None
        section = name.removesuffix(key)
        # A script may create the interface.
        for option in () if settings.get(f"{section}updown") else ("if_id_in", "if_id_out"):
            number = settings.get(section + option) or settings.get(
                f"{_CONNECTIONS}{connection}.{option}", ""
            )
            if not _has_interface(number, interface_ids):
                without_interface.setdefault(number, {})[where] = None
    if with_script:
        yield warning(Check.CONNECTIONS, f"{named(with_script)}: {_NO_SCRIPT}", _WITHOUT_SCRIPT)
    for value, names in without_interface.items():
        yield problem(
            Check.CONNECTIONS,
            f"{named(names)}: no XFRM interface has the if_id {value}, so no client can fail over to here",
            "create the interface in the child's updown script, or with a fixed if_id on each gateway: "
            f"`ip link add ipsec0 type xfrm if_id {value if value.isalnum() else 1}`",
        )


def check_configured_children(
    configuration: CharonConfiguration, *, interface_ids: Collection[int]
) -> Iterator[Finding]:
    """Check the children of the loaded connections, whichever file defines them."""
    loaded = {
        ".".join(path): value
        for path, value in configuration.swanctl.values.items()
        if len(path) > 1 and path[1] in configuration.connections
    }
    yield from check_children(loaded, interface_ids=interface_ids)
    with_script = [
        f"conn {name}"
        for name, connection in configuration.connections.items()
        if connection.source is Source.IPSEC_CONF and _HIDDEN.search(connection.children[name].updown)
    ]
    if with_script:
        yield warning(
            Check.CONNECTIONS,
            f"{named(with_script)} (leftupdown): {_NO_SCRIPT}",
            _WITHOUT_SCRIPT,
        )


def _has_interface(value: str, interface_ids: Collection[int]) -> bool:
    """True also for no if_id. `%unique` and `%unique-dir` ask for one interface for each client."""
    try:
        number = int(value or "0", 0)
    except ValueError:
        return False
    return not number or number in interface_ids
