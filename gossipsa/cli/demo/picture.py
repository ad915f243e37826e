"""A picture of the demo: the moves of the pair's service address, and the failover by redirect."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby
from pathlib import Path

from gossipsa.cli.demo.analysis import Run
from gossipsa.cli.demo.drawing import INK, Drawing, Label, Shape
from gossipsa.cli.demo.observation import ClientObservation, PacketSeen
from gossipsa.cli.demo.timeline import TimelineEntry
from gossipsa.identifiers import Endpoint
from gossipsa.plain_text import plural

_NS_PER_S = 1_000_000_000
_WIDTH, _MARGIN = 920, 28
_PANEL_WIDTH = 416
_ROW_HEIGHT, _NAME_WIDTH = 32, 96
_SQUARE, _SQUARES_PER_LINE, _SQUARE_LINES = 8, 32, 3
_CHART_LEFT, _LANE_HEIGHT = 170, 44
_CHART_WIDTH = _WIDTH - _MARGIN - _CHART_LEFT
_MARKER = 18
_SAMPLES = 360
_SHOWN_AROUND_NS = 400_000_000
_GREY, _PALE, _MUTED, _RED = "#b4bec8", "#eef1f4", "#5b6770", "#b3261e"
_BLUE = "#0072b2"
_SIMULATED = (
    "The gossipsa daemons are real, on one machine. The clients, the kernel and strongSwan are simulated."
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Legend:
    """The name and colour of each gateway."""

    names: Mapping[Endpoint, str]
    colours: Mapping[Endpoint, str]


@dataclass(frozen=True, slots=True, kw_only=True)
class Service:
    """A period in which one gateway served a client without a gap."""

    gateway: Endpoint
    begins_at_ns: int
    ends_at_ns: int


@dataclass(frozen=True, slots=True, kw_only=True)
class AddressMove:
    """One move of the pair's service address, as its clients saw it."""

    cause: str
    holder: str
    """The gateway that has the address afterwards."""
    observations: Sequence[ClientObservation]
    run: Run
    gap_ns: int
    """The longest time for which a client received nothing."""


def services_of(packets: Sequence[PacketSeen], *, gap_max_ns: int) -> Iterator[Service]:
    """Merge consecutive packets of one gateway into periods, splitting at gaps longer than `gap_max_ns`."""
    begin: PacketSeen | None = None
    last: PacketSeen | None = None
    for packet in packets:
        if (
            begin is None
            or last is None
            or packet.gateway != last.gateway
            or packet.at_ns - last.at_ns > gap_max_ns
        ):
            if begin is not None and last is not None:
                yield Service(gateway=begin.gateway, begins_at_ns=begin.at_ns, ends_at_ns=last.at_ns)
            begin = packet
        last = packet
    if begin is not None and last is not None:
        yield Service(gateway=begin.gateway, begins_at_ns=begin.at_ns, ends_at_ns=last.at_ns)


def draw_picture(
    file: Path,
    *,
    title: str,
    observations: Sequence[ClientObservation],
    run: Run,
    timeline: Sequence[TimelineEntry],
    legend: Legend,
    packet_interval_ns: int,
    pair: Sequence[AddressMove] = (),
    warning: str = "",
) -> None:
    """Write the picture in the format of the file's suffix. All formats but `.svg` need matplotlib.

    Args:
        timeline: starts with the kill.
        packet_interval_ns: how often a client sends. A missed reply is shown as a gap.
    """
    picture = _Picture(observations, run, legend)
    interval = f"{packet_interval_ns / 1e6:.0f} ms"
    picture.heading("gossipsa demo", size=22)
    picture.note(_SIMULATED)
    if warning:
        picture.note(warning)
    picture.note(
        f"Each client sends a packet every {interval}. A gap runs from one reply to the next, "
        f"so it includes up to {interval} before the fault."
    )
    if pair:
        picture.heading("A pair with a service address (recommended)", size=18)
        picture.note("The address moves together with its clients' SAs, so they need not follow a redirect.")
        picture.address_moves(pair, interval_ns=packet_interval_ns)
    picture.heading("A mesh without a shared address, for clients that follow a MOBIKE redirect", size=18)
    picture.note(title)
    picture.before_and_after()
    picture.heading("Share of the clients that have traffic, by time since the kill")
    picture.traffic(timeline, interval_ns=packet_interval_ns)
    picture.steps(timeline)
    picture.save(file, title=title)


class _Picture(Drawing):
    """Each method appends a section. The killed gateway's clients are in colour, all others are grey."""

    def __init__(self, observations: Sequence[ClientObservation], run: Run, legend: Legend) -> None:
        super().__init__(_WIDTH)
        self._run, self._legend = run, legend
        self._affected = [each for each in observations if each.first_gateway == run.killed]
        self._others = [each for each in observations if each.first_gateway != run.killed]
        self._name, self._colour = legend.names[run.killed], legend.colours[run.killed]

    def heading(self, text: str, *, size: int = 15) -> None:
        self.height += size + 24
        self.labels.append(Label(_MARGIN, self.height, text, size, is_bold=True))

    def note(self, text: str) -> None:
        self.height += 20
        self.labels.append(Label(_MARGIN, self.height, text, colour=_MUTED))

    def address_moves(self, moves: Sequence[AddressMove], *, interval_ns: int) -> None:
        """One chart for each move, filled to the share of the clients that receive traffic."""
        for move in moves:
            run = move.run
            self.height += 30
            clients = plural(len(move.observations), "client")
            result = (
                f"{move.cause}. The address and {clients} move to {move.holder}. "
                f"Longest gap in traffic: {move.gap_ns / _NS_PER_S:.2f} s."
            )
            self.labels.append(Label(_MARGIN, self.height, result, 14, is_bold=True))
            span_ns = (run.started_at_ns, run.ended_at_ns)
            top = self.height + 10
            self._lane(
                "Clients with traffic", _served_at(span_ns, move.observations, interval_ns), top, _BLUE
            )
            x = _x_of(run.killed_at_ns, span_ns)
            self.line((x, top - 4), (x, top + _LANE_HEIGHT), colour=_RED)
            self._axis(span_ns, run.killed_at_ns, top + _LANE_HEIGHT)

    def before_and_after(self) -> None:
        groups = (self._others, self._affected)
        before = [Counter(each.first_gateway for each in group) for group in groups]
        after = [Counter(map(_last_gateway, group)) for group in groups]
        most = max([1, *(after[0] + after[1]).values(), *(before[0] + before[1]).values()])
        # Each of a gateway's two groups is rounded up to whole squares.
        scale = -(-most // (_SQUARES_PER_LINE * _SQUARE_LINES - 1))
        top = self.height + 38
        for left, heading, note, counts in (
            (_MARGIN, "Before", "Each client's IKE and ESP state is copied to two standbys.", before),
            (_WIDTH - _MARGIN - _PANEL_WIDTH, "After", "The standbys serve them with the same keys.", after),
        ):
            self.labels.append(Label(left, top, heading, 15, is_bold=True))
            self.labels.append(Label(left, top + 19, note, colour=_MUTED))
            for row, (gateway, name) in enumerate(self._legend.names.items()):
                y = top + 32 + row * _ROW_HEIGHT
                is_dead = counts is after and gateway == self._run.killed
                self.box((left, y), _PANEL_WIDTH, _ROW_HEIGHT - 4, _PALE)
                self.box((left, y), _NAME_WIDTH, _ROW_HEIGHT - 4, _RED if is_dead else INK)
                self.labels.append(Label(left + 8, y + 18, name, colour="white"))
                others, affected = (each[gateway] for each in counts)
                colours = [_GREY] * -(-others // scale) + [self._colour] * -(-affected // scale)
                self._squares(left + _NAME_WIDTH + 6, y + 2.5, colours)
                if is_dead and not affected:
                    self.labels.append(Label(left + _NAME_WIDTH + 8, y + 18, "killed", colour=_RED))
                count = " + ".join(str(each) for each in (others, affected) if each) or "0"
                self.labels.append(Label(left + _PANEL_WIDTH - 6, y + 18, count, 11, anchor="end"))
        self.height = top + 46 + len(self._legend.names) * _ROW_HEIGHT
        unit = "client" if scale == 1 else f"{scale} clients"
        for left, colour, whose in ((_MARGIN, self._colour, self._name), (220, _GREY, "another gateway")):
            self.box((left, self.height - 9), 9, 9, colour)
            self.labels.append(Label(left + 15, self.height, f"{unit} of {whose}", 12, _MUTED))

    def _squares(self, left: float, top: float, colours: Sequence[str]) -> None:
        for index, colour in enumerate(colours):
            column, line = divmod(index, _SQUARE_LINES)
            self.box((left + column * _SQUARE, top + line * _SQUARE), _SQUARE - 1, _SQUARE - 1, colour)

    def traffic(self, timeline: Sequence[TimelineEntry], *, interval_ns: int) -> None:
        """Two lanes, each filled to the share of its clients that receive traffic."""
        run = self._run
        last_ns = run.killed_at_ns + max((entry.after_kill_ns for entry in timeline), default=0)
        around_ns = max(_SHOWN_AROUND_NS, 3 * interval_ns)
        begin_ns = max(run.started_at_ns, run.killed_at_ns - around_ns)
        has_recovered = all(_last_gateway(each) != run.killed for each in self._affected)
        end_ns = min(run.ended_at_ns, last_ns + around_ns) if has_recovered else run.ended_at_ns

        span_ns = (begin_ns, end_ns)
        markers_top = self.height + 14
        top = markers_top + _MARKER + 16
        for label, group, colour in (
            (f"Clients of {self._name}", self._affected, self._colour),
            ("All other clients", self._others, _GREY),
        ):
            self._lane(label, _served_at(span_ns, group, interval_ns), top, colour)
            top += _LANE_HEIGHT + 6

        marker_x = 0.0
        for number, entry in enumerate(timeline, 1):
            x = _x_of(run.killed_at_ns + entry.after_kill_ns, span_ns)
            # Markers of steps that are close in time are moved apart.
            marker_x = max(x, marker_x + _MARKER + 3)
            self._marker(marker_x, markers_top, number)
            below = markers_top + _MARKER
            self.line((marker_x, below), (x, below + 14), (x, below + 16 + _LANE_HEIGHT), colour=_MUTED)
        self._axis(span_ns, run.killed_at_ns, top - 6)

    def _lane(self, label: str, shares: Sequence[float], top: float, colour: str) -> None:
        bottom = top + _LANE_HEIGHT
        self.labels.append(Label(_MARGIN, bottom - _LANE_HEIGHT / 2 + 4, label))
        self.box((_CHART_LEFT, top), _CHART_WIDTH, _LANE_HEIGHT, _PALE)
        x, outline = float(_CHART_LEFT), [(float(_CHART_LEFT), bottom)]
        for share, same in groupby(shares):
            y = bottom - _LANE_HEIGHT * share
            start, x = x, x + _CHART_WIDTH * len(list(same)) / len(shares)
            outline += [(start, y), (x, y)]
        self.shapes.append(Shape([*outline, (x, bottom)], colour))

    def _axis(self, span_ns: tuple[int, int], zero_ns: int, bottom: float) -> None:
        begin_ns, end_ns = span_ns
        tick_ns = next(
            (each for each in (2 * 10**8, 5 * 10**8, 10**9) if end_ns - begin_ns < 12 * each), 5 * 10**9
        )
        first, last = (begin_ns - zero_ns) // tick_ns + 1, (end_ns - zero_ns) // tick_ns
        for after_ns in range(first * tick_ns, last * tick_ns + 1, tick_ns):
            x = _x_of(zero_ns + after_ns, span_ns)
            self.line((x, bottom), (x, bottom + 5), colour=_MUTED)
            self.labels.append(Label(x, bottom + 19, f"{after_ns / _NS_PER_S:g} s", 12, _MUTED, "middle"))
        self.height = bottom + 24

    def steps(self, timeline: Sequence[TimelineEntry]) -> None:
        for number, entry in enumerate(timeline, 1):
            self.height += _MARKER + 5
            self._marker(_MARGIN + _MARKER / 2, self.height - 14, number)
            seconds = f"{entry.after_kill_ns / _NS_PER_S:.2f} s"
            self.labels.append(Label(_MARGIN + 72, self.height, seconds, colour=_MUTED, anchor="end"))
            self.labels.append(Label(_MARGIN + 86, self.height, entry.text))
        self.height += _MARGIN

    def _marker(self, centre: float, top: float, number: int) -> None:
        self.box((centre - _MARKER / 2, top), _MARKER, _MARKER, INK)
        self.labels.append(Label(centre, top + 13.5, str(number), 12, "white", "middle", is_bold=True))


def _last_gateway(observation: ClientObservation) -> Endpoint:
    return observation.moves[-1].destination if observation.moves else observation.first_gateway


def _x_of(at_ns: int, span_ns: tuple[int, int]) -> float:
    begin_ns, end_ns = span_ns
    return _CHART_LEFT + _CHART_WIDTH * (at_ns - begin_ns) / (end_ns - begin_ns)


def _served_at(
    span_ns: tuple[int, int], clients: Sequence[ClientObservation], interval_ns: int
) -> list[float]:
    """The share of the clients that were receiving traffic, at evenly spaced moments.

    A client counts as served until its next reply is due, so that no traffic seems to stop before a fault.
    """
    begin_ns, end_ns = span_ns
    moments_ns = [begin_ns + (end_ns - begin_ns) * index // _SAMPLES for index in range(_SAMPLES)]
    gap_max_ns = 7 * interval_ns // 4
    periods = [list(services_of(client.packets, gap_max_ns=gap_max_ns)) for client in clients]
    return [
        sum(any(it.begins_at_ns <= at_ns <= it.ends_at_ns + interval_ns for it in each) for each in periods)
        / max(1, len(clients))
        for at_ns in moments_ns
    ]
