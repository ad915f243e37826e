"""Old import paths lead to the current modules. `test_interface.py` compares them name by name."""

import importlib
import logging

import pytest

from gossipsa import compat
from gossipsa.compat_table import RENAMED
from tests.releases.earlier_release import ROOT


def test_every_old_path_and_name_resolves():
    for path in compat.old_paths():
        module = importlib.import_module(path)
        for name in RENAMED.get(path.removeprefix("gossipsa."), ()):
            assert getattr(module, name) is not None


def test_no_old_path_hides_a_current_module():
    files = [ROOT.joinpath(*path.split(".")) for path in compat.old_paths()]
    assert not [f for f in files if f.with_suffix(".py").exists() or (f / "__init__.py").exists()]


def test_an_old_name_is_the_current_class():
    old = importlib.import_module("gossipsa.takeover.case")
    current = importlib.import_module("gossipsa.core.failover.client_context")
    assert old.Case is current.ClientContext


def test_unknown_paths_and_names_are_still_errors():
    with pytest.raises(ModuleNotFoundError):
        importlib.import_module("gossipsa.takeover.nothing")
    with pytest.raises(AttributeError):
        _ = importlib.import_module("gossipsa.takeover.states").nothing


def test_events_name_loggers_by_their_released_paths():
    follower = importlib.import_module("gossipsa.backends.strongswan.follower")
    assert follower.logger is logging.getLogger(follower.__name__)
    assert compat.released_path(follower.logger.name) == "gossipsa.strongswan.follower"
