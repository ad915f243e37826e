"""Which histories of an SA's sequence number show that it was set back."""

from types import SimpleNamespace

import pytest

from gossipsa.backends.kernel.backend import SaId
from gossipsa.backends.kernel.outbound_watch import OutboundWatch
from tests.backends.kernel.samples import CLIENT

SA = SaId(7, CLIENT)


@pytest.mark.parametrize(
    ("numbers", "alarms"),
    [
        pytest.param([0, 5, 5, 1 << 28], [], id="a takeover"),
        pytest.param([0, 900, 100, 100, 200, 1 << 28], [100, 100, 200], id="set back, and reinstalled"),
        pytest.param([900, 900, 100], [100], id="idle since the start"),
        pytest.param([0, 900, 895, 910], [], id="copied by charon while it sends"),
        pytest.param([1 << 28, 900], [], id="a prepared number was never used"),
        pytest.param([0, 900, None, 1], [], id="the SPI is used again"),
    ],
)
@pytest.mark.parametrize("knows_gone", [False, True])
def test_only_a_number_below_the_replay_window_counts(numbers, alarms, knows_gone):
    watch, found, before = OutboundWatch(), [], None
    for sent in numbers:
        sas = {} if sent is None else {SA: SimpleNamespace(id=SA, sent=sent)}
        gone = [SA] * (sent is None) if knows_gone else None
        found += (sent for _ in watch.set_back(sas, sas.values() if sent != before else (), {SA: 1}, gone))
        before = sent
    assert found == alarms


@pytest.mark.parametrize("pairs", [[1, 1, 2, 2, 2], [1, 1, 1, 2, 2]], ids=["at once", "a reading later"])
def test_repeated_rekey_starts_a_new_count_under_the_same_spi(pairs):
    watch, before = OutboundWatch(), None
    for sent, pair in zip([1 << 28, 1 << 29, 3, 3, 9], pairs, strict=True):
        sas = {SA: SimpleNamespace(id=SA, sent=sent)}
        behind = watch.set_back(sas, sas.values() if sent != before else (), {SA: pair})
        assert not (behind and pair == 2)
        before = sent
