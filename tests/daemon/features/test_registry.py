"""The features fit together, and a command that only reads their declarations loads none of their tasks."""

import pkgutil
import subprocess
import sys
from importlib import import_module

import pytest

from gossipsa.core.model.questions import AnswerGateway, AskGateway
from gossipsa.daemon import features as _features
from gossipsa.daemon.features.registry import FEATURES
from gossipsa.wire.relayed import ReportSessions, SeekSessions

PACKAGES = [each.name for each in pkgutil.iter_modules(_features.__path__) if each.ispkg]


def test_every_package_is_listed_once():
    assert sorted(type(each).__module__.split(".")[-2] for each in FEATURES) == sorted(PACKAGES)


@pytest.mark.parametrize(
    ("message", "features"),
    [
        (AskGateway(number=1, topic="status"), []),
        (AnswerGateway(number=1, answer=b""), []),
        (AskGateway(number=0, topic="stopping"), ["stops"]),
        (AskGateway(number=2**63, topic="verify"), ["drills"]),
        (AnswerGateway(number=2**63, answer=b""), ["drills"]),
        (AskGateway(number=2**64 - 1, topic="networks"), ["guards"]),
        (AnswerGateway(number=2**64 - 1, answer=b""), ["guards"]),
        (AskGateway(number=5 << 60, topic="inventory"), ["drift"]),
        (AnswerGateway(number=5 << 60, answer=b""), ["drift"]),
        (SeekSessions(sessions=()), ["radius"]),
        (ReportSessions(), ["radius"]),
    ],
)
def test_message_on_the_wire_belongs_to_its_feature_alone(message, features):
    topics = {
        name: vars(import_module(f"{_features.__name__}.{name}.task")).get("MESSAGES") for name in PACKAGES
    }
    assert [name for name, topic in topics.items() if topic and topic.includes(message)] == features


@pytest.mark.parametrize(
    ("module", "unneeded"),
    [
        ("gossipsa.daemon.health.summary", {"trio", "nacl", "pyroute2", "gossipsa.daemon.config"}),
        ("gossipsa.daemon.main", {"prometheus_client", "gossipsa.daemon.doctor.charon_facts"}),
    ],
)
def test_slow_imports_wait_until_they_are_needed(module, unneeded):
    loaded = subprocess.check_output(
        [sys.executable, "-c", f"import sys, {module}; print(*sys.modules)"], text=True
    )
    assert unneeded & set(loaded.split()) == set()
