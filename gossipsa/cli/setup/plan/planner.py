"""Computes the whole plan of `gossipsa init` from a survey and the operator's options. Writes nothing."""

from collections.abc import Iterator

from gossipsa.backends.ha_guard.protection import inspect_protection
from gossipsa.cli.setup.plan import track_plan, vrrp_plan
from gossipsa.cli.setup.plan.charon_plan import WITHOUT_ROAMING, basic_settings, plan_charon
from gossipsa.cli.setup.plan.configuration_plan import plan_configuration
from gossipsa.cli.setup.plan.ha_cluster import refuse_ha_cluster
from gossipsa.cli.setup.plan.many_clients import settings_for_many
from gossipsa.cli.setup.plan.options import SetupOptions
from gossipsa.cli.setup.plan.plan import Plan
from gossipsa.cli.setup.plan.pool_plan import ha_pools, plan_pools, unconverted
from gossipsa.cli.setup.plan.restart import restart_cost, why_restart
from gossipsa.cli.setup.plan.survey import HostSurvey
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.doctor.frr import check_frr
from gossipsa.errors import ConfigurationError
from gossipsa.findings import Finding


def make_plan(survey: HostSurvey, options: SetupOptions) -> tuple[Plan, Configuration]:
    """The plan, and the configuration that results from it.

    Raises:
        ConfigurationError: the options cannot be applied to this host.
    """
    refuse_ha_cluster(survey, options.command)
    plan = Plan()
    configuration = plan_configuration(plan, survey, options)
    unreadable = [*survey.files.unreadable, *survey.keepalived.unreadable]
    if unreadable:
        plan.warnings.append(
            f"not checked, because they cannot be read: {', '.join(map(str, unreadable))}. Run as root."
        )
    plan.warnings += vrrp_plan.proposal(survey, configuration, options.command)
    plan.warnings += _frr_warnings(configuration)
    plan.suggestions += track_plan.proposal(survey, configuration)
    if configuration.charon is not None:
        for_charon = preparations(survey, options, configuration)
        plan.files += for_charon.files
        plan.warnings += for_charon.warnings
        plan.steps += [*for_charon.steps, *accepting_steps(survey, configuration)]
    plan.last_steps += vrrp_plan.retirement(survey, configuration)
    if configuration.charon is not None:
        plan.last_steps += _charon_steps(survey, is_changed=any(each.is_changed for each in plan.files[1:]))
    return plan, configuration


def preparations(survey: HostSurvey, options: SetupOptions, configuration: Configuration) -> Plan:
    """The part of the plan that must be done before charon starts. Raises ConfigurationError."""
    assert configuration.charon is not None
    refuse_ha_cluster(survey, options.command)
    plan = Plan()
    reserves, pools = configuration.charon.reserve_leases, ha_pools(survey, options)
    wanted = [
        *basic_settings(configuration.charon),
        *plan_pools(plan, survey, options, reserves_leases=reserves),
    ]
    ordinary = [each for pool in unconverted(survey, pools).values() for each in pool.networks if reserves]
    wanted += settings_for_many(survey.files, [*pools.values(), *ordinary])
    if configuration.gateway.addresses.has_any:
        wanted.append(WITHOUT_ROAMING)
    plan_charon(plan, survey, wanted)
    if survey.files.file is not None:
        protection = inspect_protection(configuration.charon.ha_local, configuration.charon.ha_remote)
        if protection.foreign and not protection.is_in_force:
            raise ConfigurationError(". ".join(protection.problems()))
        plan.warnings += protection.problems()
    return plan


def _frr_warnings(configuration: Configuration) -> Iterator[str]:
    for each in check_frr(configuration):
        cause = each.cause if isinstance(each, Finding) else each.reason
        yield f"{cause}. {each.remedy[0].upper()}{each.remedy[1:]}."


def accepting_steps(survey: HostSurvey, configuration: Configuration) -> Iterator[str]:
    """A connection that is bound to addresses must also accept clients at the service addresses."""
    service = configuration.gateway.addresses
    addresses = dict.fromkeys([*service.own, *(each[0] for each in service.takes if each.num_addresses == 1)])
    named = survey.ike_addresses
    missing = [
        str(each)
        for each in addresses
        if each not in named and any(each.version == one.version for one in named)
    ]
    if missing:
        yield (
            f"Add {', '.join(missing)} to `local_addrs` (ipsec.conf: `left=`) of each connection that "
            "clients reach at a service address, unless it accepts any local address."
        )


def _charon_steps(survey: HostSurvey, *, is_changed: bool) -> Iterator[str]:
    if not survey.is_charon_running:
        if survey.files.file is not None:
            yield "Start charon."
        return
    reason = why_restart(survey) or ("charon reads its settings only when it starts" if is_changed else None)
    if reason is not None:
        cost = restart_cost(survey)
        how = (
            f"{cost} Choose the time yourself."
            if cost
            else "It has no clients now, so `gossipsa join` can do it."
        )
        yield f"Restart charon once: {reason}. {how}"
