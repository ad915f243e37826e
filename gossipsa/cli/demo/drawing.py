"""A minimal vector drawing, saved as SVG without any library or in other formats with matplotlib."""

from collections.abc import Sequence
from dataclasses import dataclass
from html import escape
from pathlib import Path
from typing import Literal

lazy from matplotlib.figure import Figure
lazy from matplotlib.patches import Polygon

INK = "#1f2933"

type Point = tuple[float, float]

_ALIGNMENTS = {"start": "left", "middle": "center", "end": "right"}
_POINTS_PER_INCH = 72
_DOTS_PER_INCH = 144


@dataclass(frozen=True, slots=True)
class Shape:
    """A filled polygon, or a line through the points if `is_line`."""

    points: Sequence[Point]
    colour: str
    is_line: bool = False


@dataclass(frozen=True, slots=True)
class Label:
    """A line of text. `y` is its baseline."""

    x: float
    y: float
    text: str
    size: float = 13
    colour: str = INK
    anchor: Literal["start", "middle", "end"] = "start"
    is_bold: bool = False


class Drawing:
    """Shapes, and labels on top of them, on a white page. The origin is the top left corner."""

    def __init__(self, width: int) -> None:
        self.width = width
        self.height = 0.0
        self.shapes: list[Shape] = []
        self.labels: list[Label] = []

    def box(self, corner: Point, width: float, height: float, colour: str) -> None:
        """Add a filled rectangle."""
        x, y = corner
        self.shapes.append(Shape(((x, y), (x + width, y), (x + width, y + height), (x, y + height)), colour))

    def line(self, *points: Point, colour: str = INK) -> None:
        """Add a thin line."""
        self.shapes.append(Shape(points, colour, is_line=True))

    def save(self, file: Path, *, title: str) -> None:
        """Write the drawing in the format of the file's suffix."""
        if file.suffix == ".svg":
            file.write_text(self._svg(title), encoding="utf-8")
        else:
            self._save_with_matplotlib(file)

    def _svg(self, title: str) -> str:
        lines = [
            '<?xml version="1.0" encoding="UTF-8"?>',
            f'<svg xmlns="http://www.w3.org/2000/svg" width="{self.width}" height="{self.height:g}" '
            f'viewBox="0 0 {self.width} {self.height:g}" role="img" '
            'font-family="Helvetica, Arial, sans-serif">',
            f"<title>{escape(title)}</title>",
            '<rect width="100%" height="100%" fill="white"/>',
        ]
        for shape in self.shapes:
            points = " ".join(f"{round(x, 1):g},{round(y, 1):g}" for x, y in shape.points)
            paint = 'polyline fill="none" stroke' if shape.is_line else "polygon fill"
            lines.append(f'<{paint}="{shape.colour}" points="{points}"/>')
        for label in self.labels:
            weight = ' font-weight="bold"' if label.is_bold else ""
            lines.append(
                f'<text x="{label.x:.1f}" y="{label.y:.1f}" font-size="{label.size:g}" fill="{label.colour}" '
                f'text-anchor="{label.anchor}"{weight}>{escape(label.text)}</text>'
            )
        return "\n".join((*lines, "</svg>", ""))

    def _save_with_matplotlib(self, file: Path) -> None:
        figure = Figure(figsize=(self.width / _POINTS_PER_INCH, self.height / _POINTS_PER_INCH))
        axes = figure.add_axes((0, 0, 1, 1), xlim=(0, self.width), ylim=(self.height, 0))
        axes.set_axis_off()
        for shape in self.shapes:
            is_filled = not shape.is_line
            axes.add_patch(
                Polygon(shape.points, closed=is_filled, fill=is_filled, color=shape.colour, lw=shape.is_line)
            )
        for label in self.labels:
            axes.text(
                label.x,
                label.y,
                label.text,
                # matplotlib's font is wider than Helvetica.
                size=0.9 * label.size,
                color=label.colour,
                ha=_ALIGNMENTS[label.anchor],
                weight="bold" if label.is_bold else "normal",
            )
        figure.savefig(file, dpi=_DOTS_PER_INCH)
