"""Fixtures for the tests of leases."""

import pytest
import trio
import trio.testing

from tests.daemon.features.leases.one_host import OneHost


@pytest.fixture
async def new(tmp_path, monkeypatch):
    """A gateway whose daemon has just started for the first time."""
    assert isinstance(trio.lowlevel.current_clock(), trio.testing.MockClock), "the test needs autojump_clock"
    return OneHost(tmp_path, monkeypatch)


@pytest.fixture
async def gateway(new):
    """The same after its first complete round."""
    await new.settle()
    return new
