"""Finds a gateway that lacks settings of the others which `setup` does not copy, as after a replacement.

Only the presence of `[metrics]` and `[[notify]]` is compared, because a command line can hold a secret.
"""

from collections.abc import Iterator, Mapping

from gossipsa.backends.strongswan.files.charon_timers import DEFAULT_TIMERS, timers_in
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.doctor.charon_facts import CharonFacts
from gossipsa.findings import Check, Finding, GatewayDigest, named, warning

_TABLES = {
    "metrics": ("[metrics]", "Prometheus cannot scrape it"),
    "notify": ("[[notify]]", "no program runs when an address moves to it"),
}
_INTENDED = 'If this is intended, add "{}" to `[drift] ignore`'


def optional_tables(configuration: Configuration) -> dict[str, bool]:
    """The value of `GatewayDigest.tables`."""
    tables = {"metrics": configuration.metrics_listen is not None}
    if configuration.gateway.addresses.has_any:
        tables["notify"] = bool(configuration.notify)
    return tables


def charon_timers(charon: CharonFacts | None) -> dict[str, float]:
    """The value of `GatewayDigest.charon_timers`."""
    if charon is None or not charon.has_known_settings:
        return {}
    return timers_in(charon.configuration.settings)


def compare_inherited_settings(gateways: Mapping[str, GatewayDigest]) -> Iterator[Finding]:
    """A gateway that does not report a setting is left out of its comparison."""
    gateways = dict(sorted(gateways.items()))
    for key, (table, harm) in _TABLES.items():
        having = named(name for name, each in gateways.items() if each.tables.get(key))
        for name, digest in gateways.items():
            if having and digest.tables.get(key) is False and not digest.ignores(key):
                yield warning(
                    Check.CONFIGURATION,
                    f"has no {table}, unlike {having}: {harm}",
                    f"copy {table} from gossipsa.toml there, adapt it, and reload. {_INTENDED.format(key)}",
                    gateway=name,
                )
    for timer, default in DEFAULT_TIMERS.items():
        values = {
            name: each.charon_timers[timer]
            for name, each in gateways.items()
            if timer in each.charon_timers and not each.ignores(timer)
        }
        tuned = {name: value for name, value in values.items() if value != default}
        for name, own in values.items():
            # Those with the default are the ones to change. Without any, it is unknown which value is meant.
            is_suspect = own == default or len(tuned) == len(values)
            if is_suspect and (others := [f"{it:g} on {at}" for at, it in tuned.items() if it != own]):
                yield warning(
                    Check.CHARON,
                    f"{timer} is {own:g}{' (the default)' * (own == default)}, but {named(others)}: "
                    "a client's timers change when it moves",
                    f"use one value in strongswan.conf on all gateways. {_INTENDED.format(timer)}",
                    gateway=name,
                )
