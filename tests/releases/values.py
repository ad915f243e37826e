"""Turns the output of `fixed_day.py` into values that are the same on every run, by their paths."""

import re
from collections.abc import Iterator

_NAMING = ("event", "own", "name", "client", "gateway", "labels")
"""The fields that tell the objects of a list apart."""
_IGNORED = re.compile(
    r"/(detail|text|summary|help|version)$"
    r"|/findings|/health/(state|reasons)|gossipsa_(findings|health)"
    r"|/status( request)?/takeover"
)
"""Text for people, what depends on this host's checks, and the progress that is shown for only a moment."""
_MEASURED = re.compile(
    r"/(time|since|number|incarnation|monotonic_ns|\w+_(s|ms|ms_ago)|copies_since_s/\d+)$"
    r"|gossipsa_(\w+_seconds|streams_\w+|\w+_waiting|(?!events_total)\w+_total)\b[^/]*(/value)?$"
)
"""Times, and counts that depend on them. Only their presence is compared."""
_OF_THE_DAY = ("client-", "address-", "drain", "gateway-joined", "redirect-sent", "replicas-chosen")
"""A busy machine can add other events, such as `stalled`."""
_DRAWN = {"boot": r"[0-9a-f]", "epoch": r"[0-9a-f](?!.*\.)", "remote": r"(?<=:)\d+$", "takeover": r".+"}
"""The parts of these fields that differ from run to run. Their format is compared."""


def values(output: dict) -> dict[str, object]:
    found = {}
    for path, value in _leaves(output, ""):
        field = path.rpartition("/")[2]
        event = re.search(r"\bevent=\W?([\w-]+)|/counts/([\w-]+)", path)
        if _IGNORED.search(path) or (event and not (event[1] or event[2]).startswith(_OF_THE_DAY)):
            continue
        if _MEASURED.search(path):
            found[path] = "measured"
        else:
            found[path] = re.sub(_DRAWN[field], "x", value) if field in _DRAWN and value else value
    return found


def _leaves(value: object, path: str) -> Iterator[tuple[str, object]]:
    if isinstance(value, dict):
        for key, each in value.items():
            yield from _leaves(each, f"{path}/{key}")
    elif isinstance(value, list) and value and isinstance(value[0], dict):
        for each in value:
            yield from _leaves(each, f"{path}[{' '.join(_names(each))}]")
    elif path.endswith("/metrics request"):
        for line in value.splitlines():
            if not line.startswith("# HELP"):
                name, _, sample = line.rpartition(" ")
                yield f"{path}/{name}", sample if line.startswith("#") else float(sample)
    else:
        yield path, value


def _names(entry: dict) -> Iterator[str]:
    for key in filter(entry.get, _NAMING):
        for label, text in entry[key].items() if key == "labels" else [(key, entry[key])]:
            yield f"{label}={text}"
