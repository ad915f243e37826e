"""Reads and formats times and durations for people."""

import argparse
import re
import time
from datetime import datetime, timedelta

_UNITS_S = {"s": 1, "m": 60, "min": 60, "h": 3_600, "d": 86_400, "w": 604_800}
_FORMS = "an age such as 30m, 12h or 7d, `today`, `yesterday`, 03:00, or a date such as '2026-03-01 22:00'"


def now_s() -> float:
    """The current Unix time. Daemons report ages, which commands turn into times with it."""
    return time.time()


def add_since(parser: argparse.ArgumentParser) -> None:
    """Adds `--since`, whose value is in Unix seconds."""
    parser.add_argument("--since", type=_past_time, metavar="TIME", help=f"start at this time: {_FORMS}")


def _past_time(text: str) -> float:
    if age := re.fullmatch(rf"([0-9]{{1,9}}) ?({'|'.join(_UNITS_S)})( ago)?", text):
        return now_s() - int(age[1]) * _UNITS_S[age[2]]
    now = datetime.fromtimestamp(now_s())
    clock = "00:00" if text in ("today", "yesterday") else text
    try:
        if found := re.fullmatch(r"([0-9]{1,2}):([0-9]{2})(?::([0-9]{2}))?", clock):
            hour, minute, second = map(int, found.groups("0"))
            then = now.replace(hour=hour, minute=minute, second=second, microsecond=0)
            return (then - timedelta(days=then > now or text == "yesterday")).timestamp()
        return datetime.fromisoformat(text).timestamp()
    except ValueError, OverflowError:
        raise argparse.ArgumentTypeError(f"{text[:40]!r} is not a time. Give {_FORMS}") from None


def local_time(unix_s: float) -> str:
    """Date and time in the local time zone."""
    return time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(unix_s))


def duration(seconds: float) -> str:
    """A duration in its two largest units, such as "3 h 20 min"."""
    minutes, rest_s = divmod(int(seconds), 60)
    hours, minutes = divmod(minutes, 60)
    days, hours = divmod(hours, 24)
    parts = [(days, "d"), (hours, "h"), (minutes, "min"), (rest_s, "s")]
    first = next((index for index, (number, _) in enumerate(parts) if number), len(parts) - 1)
    return " ".join(f"{number} {unit}" for number, unit in parts[first : first + 2])
