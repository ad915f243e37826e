"""What is printed at the end, and what the screen shows meanwhile."""

from dataclasses import replace
from io import StringIO

from rich.console import Console, RenderableType

from gossipsa.cli.demo.analysis import Failure, FailureKind, Silence, Verdict
from gossipsa.cli.demo.report import report, slowness_of, summary_of
from gossipsa.cli.demo.screen import ClientCell, GatewayRow, ScreenState, render
from gossipsa.cli.demo.timeline import TimelineEntry

MS = 1_000_000
TIMELINE = (TimelineEntry(after_kill_ns=0, text="alpha is killed with SIGKILL"),)


def printed(renderable: RenderableType) -> str:
    output = StringIO()
    Console(file=output, width=120).print(renderable)
    return output.getvalue()


def verdict(*failures: Failure) -> Verdict:
    return Verdict(
        failures=failures,
        moved=tuple(Silence(client="a", begins_at_ns=0, ends_at_ns=ms * MS) for ms in (700, 800, 900)),
        undisturbed=(Silence(client="b", begins_at_ns=0, ends_at_ns=101 * MS),),
        packets=1234,
    )


def test_a_good_run_is_reported_with_its_silences() -> None:
    text = printed(report(verdict(), timeline=TIMELINE, killed="alpha"))

    assert "0.00 s  alpha is killed with SIGKILL" in text
    assert [word for word in ("800 ms", "900 ms", "101 ms", "failed over", "1234") if word not in text] == []
    assert "did not succeed" not in text
    assert (
        summary_of(verdict(), killed="alpha")
        == "3 clients of alpha failed over without reconnecting. Longest gap in traffic: 0.90 s."
    )


def test_delays_of_undisturbed_clients_are_blamed_on_the_machine():
    slow = replace(verdict(), undisturbed=(Silence(client="b", begins_at_ns=0, ends_at_ns=900 * MS),))
    assert "too slow for these figures" in slowness_of(slow, packet_interval_ns=100 * MS)
    assert not slowness_of(slow, packet_interval_ns=1000 * MS)
    assert not slowness_of(verdict(), packet_interval_ns=100 * MS)


def test_a_bad_run_says_who_and_what() -> None:
    failure = Failure(kind=FailureKind.NUMBER_REUSED, client="c0ffee11" * 4, detail="number 7")
    text = printed(report(verdict(failure), timeline=TIMELINE, killed="alpha"))

    assert "did not succeed" in text
    assert "A client received a sequence number twice under one key (1 time)" in text
    assert "client c0ffee11: number 7" in text
    assert "failed over" not in text
    assert (
        summary_of(verdict(failure), killed="alpha")
        == "The failover of alpha did not succeed: 1 check failed."
    )


def test_many_failures_are_counted_and_some_shown() -> None:
    failures = [Failure(kind=FailureKind.CUT_OFF, client=f"{index:032x}", detail="") for index in range(25)]
    text = printed(report(verdict(*failures), timeline=TIMELINE, killed="alpha"))

    assert "A client had no traffic at the end of the run (25 times)" in text
    assert "and 22 more" in text


def test_the_screen_shows_every_client_where_it_is_served() -> None:
    row = GatewayRow(
        name="alpha",
        colour="#0072B2",
        process="running",
        seen_as="alive (4)",
        clients=[
            ClientCell(colour="#0072B2", is_silent=False),
            ClientCell(colour="#E69F00", is_silent=True),
        ]
        * 100,
        packets_a_second=10,
    )
    text = printed(render(ScreenState(phase="packets flow", rows=[row], happenings=["+0.1 s  something"])))

    assert text.count("■") == text.count("□") == 100
    assert [
        words for words in ("packets flow", "alpha", "200", "+0.1 s  something") if words not in text
    ] == []
    for columns in (19, 53, 54, 79):
        narrow = render(ScreenState(phase="", rows=[row], happenings=["x" * 200]), columns=columns)
        # A line that wrapped would break the redrawing.
        assert max(map(len, narrow.splitlines())) <= columns
    assert "■" in narrow
    assert "□" in narrow
