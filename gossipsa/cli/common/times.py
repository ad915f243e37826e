"""Reads and formats times and durations for people."""

import argparse
import re
import time
from datetime import date, datetime, timedelta, timezone, tzinfo
lazy from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

_UNITS_S = {"s": 1, "m": 60, "min": 60, "h": 3_600, "d": 86_400, "w": 604_800}
_FORMS = (
    "an age such as 30m, 12h or 7d, or a day and a time, such as 03:00, yesterday, 'tuesday 14:30' or "
    "'2026-03-01 22:00'. A time zone may follow: UTC, +02:00 or Europe/Berlin"
)
_WEEKDAYS = ("mon", "tue", "wed", "thu", "fri", "sat", "sun")
_MOMENT = re.compile(
    r"""(?P<day> today | yesterday | [0-9]{4}-[0-9]{2}-[0-9]{2}
        | (?:last\ )? (?:(?:mon|tues|wednes|thurs|fri|satur|sun)day | mon|tue|wed|thu|fri|sat|sun) )?
    (?: (?:^|[\ T]) (?P<hour>[0-9]{1,2}) : (?P<minute>[0-9]{2}) (?: : (?P<second>[0-9]{2}) (?:\.[0-9]+)? )? )?
    (?: \ ? (?P<zone> Z | UTC | (?:UTC)? [+-][0-9:]{2,5} | (?<=\ ) [a-z][a-z0-9_/+-]+ ) )?""",
    re.IGNORECASE | re.VERBOSE,
)


def now_s() -> float:
    """The current Unix time. Daemons report ages, which commands turn into times with it."""
    return time.time()


def add_since(parser: argparse.ArgumentParser) -> None:
    """Adds `--since`, whose value is in Unix seconds."""
    parser.add_argument("--since", type=_past_time, metavar="TIME", help=f"start at this time: {_FORMS}")


def _past_time(text: str) -> float:
    return past_span(text)[0]


def past_span(text: str) -> tuple[float, float]:
    """The first and the last moment of the day, minute or second that an operator has typed."""
    # systemd puts the weekday before a date.
    words = re.sub(r"^[A-Z][a-z]{2} (?=[0-9]{4}-)", "", " ".join(text.split()))
    if words == "now":
        return now_s(), now_s()
    if age := re.fullmatch(rf"([0-9]{{1,9}}) ?({'|'.join(_UNITS_S)})( ago)?", words):
        then_s = now_s() - int(age[1]) * _UNITS_S[age[2]]
        return then_s, then_s
    try:
        found = _MOMENT.fullmatch(words)
        if found is None or not (found["day"] or found["hour"]):
            then_s = datetime.fromisoformat(text).timestamp()
            return then_s, then_s
        now = datetime.fromtimestamp(now_s(), _zone(found["zone"]))
        hour, minute, second = (int(found[each] or 0) for each in ("hour", "minute", "second"))
        then = now.replace(hour=hour, minute=minute, second=second, microsecond=0, fold=0)
        then = _on_day(then, (found["day"] or "").lower(), is_ahead=then > now)
        length = timedelta(seconds=1 if found["second"] else 60 if found["hour"] else _UNITS_S["d"])
        return then.timestamp(), (then + length).timestamp() - 0.001
    except ValueError, OverflowError, OSError, ZoneInfoNotFoundError:
        raise argparse.ArgumentTypeError(f"{text[:40]!r} is not a time. Give {_FORMS}") from None


def _zone(text: str | None) -> tzinfo | None:
    if text is None:
        return None
    if text.upper() in time.tzname and not text.upper().startswith("UTC"):
        # This host's own abbreviations. Those of other zones are ambiguous.
        is_standard = text.upper() == time.tzname[0]
        return timezone(timedelta(seconds=-(time.timezone if is_standard else time.altzone)))
    if "/" in text:
        return ZoneInfo(text)
    return datetime.fromisoformat(f"2000-01-01T00:00{text.upper().removeprefix('UTC') or 'Z'}").tzinfo


def _on_day(then: datetime, day: str, *, is_ahead: bool) -> datetime:
    """Move a time of today to a day. Without a date, that is the latest one on which the time has passed."""
    if day[:1].isdigit():
        return datetime.combine(date.fromisoformat(day), then.timetz())
    if day in ("", "today", "yesterday"):
        return then - timedelta(days=day == "yesterday" or (is_ahead and not day))
    days = (then.weekday() - _WEEKDAYS.index(day.removeprefix("last ")[:3])) % 7
    return then - timedelta(days=days or 7 * (is_ahead or day.startswith("last ")))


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
