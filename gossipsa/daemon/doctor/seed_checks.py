"""Checks that the DNS names in `[mesh] seeds` resolve."""

import trio

from gossipsa.config_files.seeds import SeedName
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.transport.seed_lookup import Resolve, SeedLookupError, look_up_seed, system_resolver
from gossipsa.findings import Check, Outcome, named, not_checked, warning

_TIMEOUT_S = 1.0
"""Short, because `doctor` on another gateway may be waiting for this examination."""
_FINDINGS_MAX = 8


async def check_seed_names(configuration: Configuration, resolve: Resolve | None = None) -> list[Outcome]:
    """Warn about each name that does not resolve. A name whose lookup is too slow counts as not checked."""
    resolver = resolve or system_resolver()
    errors: dict[SeedName, str] = {}

    async def check(name: SeedName) -> None:
        try:
            await look_up_seed(name, listen=configuration.listen.address, resolve=resolver)
        except SeedLookupError as error:
            errors[name] = str(error)
        else:
            errors[name] = ""

    with trio.move_on_after(_TIMEOUT_S):
        async with trio.open_nursery() as nursery:
            for name in configuration.seed_names:
                nursery.start_soon(check, name)

    failed = [name for name in configuration.seed_names if errors.get(name)]
    outcomes: list[Outcome] = [
        warning(
            Check.CONFIGURATION,
            errors[name],
            f"check the name with `getent ahosts {name.host}`, and correct it in DNS or in `[mesh] seeds`",
        )
        for name in failed[:_FINDINGS_MAX]
    ]
    if slow := [name.host for name in configuration.seed_names if name not in errors]:
        reason = f"the DNS lookup of {named(slow)} in `[mesh] seeds` took more than {_TIMEOUT_S:g} s"
        outcomes.append(not_checked(Check.CONFIGURATION, reason=reason, remedy="check the host's resolver"))
    return outcomes
