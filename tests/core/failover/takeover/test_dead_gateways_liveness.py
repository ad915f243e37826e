"""Signs of life of an IKE daemon veto a takeover; silence does not cost time."""

from ipaddress import IPv4Address

from gossipsa.core.failover.takeover.dead_gateways import IkeLiveness, IkeVerdict
from gossipsa.core.model.settings import TakeoverSettings
from gossipsa.core.model.uplink import Uplink
from gossipsa.identifiers import GatewayName

MS = 1_000_000
SETTINGS = TakeoverSettings()
RTT_NS = 80 * MS
HERE = IPv4Address("10.0.2.2")


def make_liveness() -> IkeLiveness:
    return IkeLiveness(GatewayName("a"), (HERE,), settings=SETTINGS, uplink=Uplink())


def verdict(liveness: IkeLiveness, now_ns: int) -> IkeVerdict:
    return liveness.verdict(round_trip_ns=RTT_NS, now_ns=now_ns)


def test_silence_counts_only_after_there_was_time_to_answer() -> None:
    liveness = make_liveness()
    assert verdict(liveness, 0) is IkeVerdict.UNDECIDED
    assert liveness.tick(now_ns=0)
    wait_ns = 2 * RTT_NS + SETTINGS.ike_probe_wait_ns
    assert verdict(liveness, wait_ns - 1) is IkeVerdict.UNDECIDED
    assert verdict(liveness, wait_ns) is IkeVerdict.SILENT


def test_an_answer_vetoes_for_a_while_and_silence_after_it_counts() -> None:
    liveness = make_liveness()
    liveness.tick(now_ns=0)
    liveness.hear_answer(HERE, now_ns=40 * MS)
    assert verdict(liveness, 41 * MS) is IkeVerdict.ANSWERS
    now_ns = 40 * MS
    while verdict(liveness, now_ns) is not IkeVerdict.SILENT:
        now_ns = liveness.next_deadline_ns(round_trip_ns=RTT_NS, now_ns=now_ns)
        liveness.tick(now_ns=now_ns)
        assert now_ns < 3_000 * MS
    assert now_ns >= 40 * MS + SETTINGS.ike_veto_ns


def test_a_daemon_that_goes_on_answering_vetoes_for_ever() -> None:
    liveness = make_liveness()
    now_ns = 0
    while now_ns < 60_000 * MS:
        if liveness.tick(now_ns=now_ns):
            liveness.hear_answer(HERE, now_ns=now_ns + RTT_NS)
        if now_ns > RTT_NS:
            assert verdict(liveness, now_ns) is IkeVerdict.ANSWERS
        now_ns = liveness.next_deadline_ns(round_trip_ns=RTT_NS, now_ns=max(now_ns, now_ns + RTT_NS))


def test_who_was_never_asked_is_not_silent() -> None:
    liveness = IkeLiveness(GatewayName("a"), (), settings=SETTINGS, uplink=Uplink())
    assert not liveness.tick(now_ns=0)
    assert verdict(liveness, 3600 * 10**9) is IkeVerdict.UNDECIDED


def test_silence_while_we_had_too_much_to_do_does_not_count() -> None:
    """A gateway that takes over a thousand clients reads late what its neighbour's IKE daemon answered."""
    liveness = make_liveness()
    wait_ns = 2 * RTT_NS + SETTINGS.ike_probe_wait_ns
    liveness.tick(now_ns=0)
    now_ns = SETTINGS.ike_probe_interval_ns + 2 * wait_ns
    liveness.tick(now_ns=now_ns)
    assert verdict(liveness, now_ns) is IkeVerdict.UNDECIDED
    assert verdict(liveness, now_ns + wait_ns) is IkeVerdict.SILENT


def test_silence_while_we_stood_still_does_not_count() -> None:
    liveness = make_liveness()
    liveness.tick(now_ns=0)
    liveness.hear_answer(HERE, now_ns=40 * MS)
    now_ns = liveness.next_deadline_ns(round_trip_ns=RTT_NS, now_ns=40 * MS)
    liveness.tick(now_ns=now_ns)
    now_ns += 30_000 * MS
    assert liveness.tick(now_ns=now_ns)
    assert verdict(liveness, now_ns) is IkeVerdict.UNDECIDED
    assert verdict(liveness, now_ns + 2 * RTT_NS + SETTINGS.ike_probe_wait_ns) is IkeVerdict.SILENT
    # One lost answer is not to decide: it is asked as often as at the beginning.
    assert liveness.tick(now_ns=now_ns + SETTINGS.ike_probe_interval_ns)
