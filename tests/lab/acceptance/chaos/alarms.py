"""The judge's rule for `client-not-served`: only what the history did to that very client explains one."""

import re
from collections.abc import Iterator

from gossipsa.core.failover.repair.symptoms import Symptom
from tests.lab.acceptance.chaos.record import Finding, Played, Record

_FLUSHES = ("fault policy-flush.", "fault sa-flush.")
_OF_THE_HOST = (Symptom.FILTERED, Symptom.REFUSED)
"""The symptoms of a wrong firewall or route. They start no repair."""


def findings(record: Record) -> Iterator[Finding]:
    for at_s, text in record.alarms:
        found = re.search(r"\bclient=(\w+)", text)
        name = record.names.get(found[1], "") if found else ""
        steps = (each for each in record.steps if name and each.began_s < at_s < each.ended_s)
        if not any(_explains(each, name, text) for each in steps):
            whose = f" of {name}" if name else ""
            yield Finding(at_s, f"no injected corruption{whose} explains {text}", [name] if name else [])


def _explains(played: Played, client: str, alarm: str) -> bool:
    if Symptom.SET_BACK in alarm:
        return client in played.set_back.values()
    if any(each in alarm for each in _OF_THE_HOST):
        return played.answers is not None and client in played.answers.struck
    if played.step.text.startswith(_FLUSHES):
        return client not in played.spared
    return played.step.verb == "corrupt" and client in played.step.arguments
