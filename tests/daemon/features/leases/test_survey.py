"""Which pools charon has, and whether more are to come."""

import pytest

from gossipsa.backends.strongswan.files.charon_configuration import Source
from gossipsa.backends.strongswan.files.pool_listing import Pool
from gossipsa.daemon.features.leases.survey import Survey
from tests.daemon.features.leases.one_host import SWANCTL

pytestmark = pytest.mark.virtual_time


@pytest.mark.parametrize("missing", ["pools", "connections"])
async def test_charon_is_loaded_once_it_has_its_connections_and_pools(new, missing, autojump_clock):
    survey, whole = new.host.survey, getattr(new.charon, missing)
    for loaded in ({}, whole):
        setattr(new.charon, missing, loaded)
        await survey.update(new.charon)
        assert (survey.expects_pools, survey.is_loaded) == (True, bool(loaded))


async def test_fixed_address_and_ha_pool_need_no_reservations(new, autojump_clock):
    new.write(SWANCTL.replace("-10.99.0.100", ""))
    new.write("charon { plugins { ha { pools { old = 10.98.0.0/24 } } } }", "strongswan.conf")
    new.charon.pools["staff"].size = 1
    await new.host.survey.update(new.charon)
    assert ([each.name for each in new.host.survey.pools], new.host.survey.expects_pools) == (["old"], False)


@pytest.mark.parametrize("addresses", ["10.99.0.1-10.99.0.99", "10.99.0.2-10.99.0.101"])
async def test_edited_pool_is_noticed_within_seconds(gateway, addresses, autojump_clock):
    survey = gateway.host.survey
    gateway.write(SWANCTL.replace("10.99.0.1-10.99.0.100", addresses))
    for after_s in (0, 11):
        await gateway.round(after_s)
        assert survey.is_resized(survey.pools[0]) == bool(after_s)


def test_huge_pool_that_charon_has_shortened_is_not_resized():
    survey = Survey()
    survey.written["p"] = Pool(name="p", base="fd00::1", size=2**64)
    assert not survey.is_resized(Pool(name="p", base="fd00::1", size=2**31))


async def test_ha_pool_with_other_addresses_is_not_shadowed(gateway, autojump_clock):
    survey = gateway.host.survey
    assert not any(map(survey.is_shadowed, [*survey.pools, Pool(base="10.98.0.1", size=9, source=Source.HA)]))


async def test_leases_are_counted_for_listed_pools(gateway, autojump_clock):
    gateway.connect(1)
    assert [await gateway.host.count(name) for name in ("staff", "inline")] == [(1, 0), None]
