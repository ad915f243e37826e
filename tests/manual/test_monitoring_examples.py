"""The alert rules and the dashboard: what Prometheus says of them, and whether they ask for what there is."""

import json
import re
import shutil
import subprocess
from pathlib import Path
from typing import Annotated, Any, Literal

import msgspec
import pytest
from msgspec import Meta

from gossipsa.daemon.events.event_catalogue import ERRORS, WARNINGS
from gossipsa.daemon.health.conditions import Condition, Severity
from gossipsa.daemon.metrics.metric_texts import TEXTS
from gossipsa.daemon.metrics.metrics import PREFIX, metric_families
from gossipsa.status import GatewayStatus, IdentityStatus

MONITORING = Path(__file__).parents[2] / "examples" / "monitoring"
ALERTS = MONITORING / "alerts.yml"
NAME = re.compile(rf"\b{PREFIX}_\w+")


class _Strict(msgspec.Struct, forbid_unknown_fields=True, rename="camel"):
    """What Grafana documents of dashboards (its classic schema), as far as ours goes."""


class _DataSource(_Strict):
    type: Literal["prometheus"]
    uid: Literal["${datasource}"]


class _GridPos(_Strict):
    h: Annotated[int, Meta(gt=0)]
    w: Annotated[int, Meta(gt=0, le=24)]
    x: Annotated[int, Meta(ge=0, lt=24)]
    y: Annotated[int, Meta(ge=0)]


class _Target(_Strict):
    ref_id: str
    expr: str
    datasource: _DataSource
    legend_format: str


class _Step(_Strict):
    color: str
    value: float | None


class _Thresholds(_Strict):
    mode: Literal["absolute", "percentage"]
    steps: list[_Step]


class _Defaults(_Strict):
    unit: Literal["short", "percentunit", "pps", "s", "ms"]
    thresholds: _Thresholds | None = None
    custom: dict[str, Any] = {}
    mappings: list[dict[str, Any]] = []


class _FieldConfig(_Strict):
    defaults: _Defaults
    overrides: list[Any]


class _Reduce(_Strict):
    calcs: list[Literal["lastNotNull", "last", "mean", "max", "min", "sum"]]


class _StatOptions(_Strict):
    reduce_options: _Reduce
    color_mode: Literal["none", "value", "background", "background_solid"]
    text_mode: Literal["auto", "value", "value_and_name", "name", "none"]


class _Legend(_Strict):
    show_legend: bool
    display_mode: Literal["list", "table", "hidden"]
    placement: Literal["bottom", "right"]
    calcs: list[str]


class _Tooltip(_Strict):
    mode: Literal["single", "multi", "none"]
    sort: Literal["asc", "desc", "none"]


class _SeriesOptions(_Strict):
    legend: _Legend
    tooltip: _Tooltip


class _Panel(_Strict):
    id: int
    title: str
    description: str
    datasource: _DataSource
    grid_pos: _GridPos
    targets: Annotated[list[_Target], Meta(min_length=1)]
    field_config: _FieldConfig


class _Stat(_Panel, tag_field="type", tag="stat"):
    options: _StatOptions


class _Series(_Panel, tag_field="type", tag="timeseries"):
    options: _SeriesOptions


class _Time(_Strict):
    from_: str = msgspec.field(name="from")
    to: str


class _Variable(msgspec.Struct):
    name: str
    type: Literal["query", "adhoc", "constant", "datasource", "interval", "textbox", "custom", "system"]


class _Templating(_Strict):
    variables: list[_Variable] = msgspec.field(name="list")


class _Dashboard(_Strict):
    title: str
    uid: Annotated[str, Meta(min_length=8, max_length=40)]
    tags: list[str]
    schema_version: int
    version: int
    editable: bool
    refresh: str
    time: _Time
    templating: _Templating
    panels: list[_Stat | _Series]


needs_promtool = pytest.mark.skipif(
    shutil.which("promtool") is None, reason="needs Debian's package prometheus"
)


def _dashboard_expressions() -> list[str]:
    dashboard = json.loads((MONITORING / "dashboard.json").read_text())
    return [target["expr"] for panel in dashboard["panels"] for target in panel["targets"]]


def _known_metrics() -> set[str]:
    identity = IdentityStatus(mesh="m", site="", zone="", serial="00", ends_s=1, ends_in_s=1, trust_version=1)
    status = GatewayStatus(
        name="a", boot="00", identity=identity, members=(), clients=(), copies={}, counts={}
    )
    families = metric_families(status, events={}, driver=(), gauges={})
    numbers = {name for text in TEXTS for name in (f"{PREFIX}_{text}", f"{PREFIX}_{text}_total")}
    return {f"{PREFIX}_{family.name}" for family in families} | numbers


def test_rules_and_dashboard_ask_for_metrics_that_exist() -> None:
    asked = set(NAME.findall("\n".join([ALERTS.read_text(), *_dashboard_expressions()])))
    assert len(asked) > 10
    assert asked - _known_metrics() == set()


def test_dashboard_keeps_to_the_schema_of_grafana() -> None:
    dashboard = msgspec.json.decode((MONITORING / "dashboard.json").read_bytes(), type=_Dashboard)
    assert len({panel.id for panel in dashboard.panels}) == len(dashboard.panels)
    known = {f"${variable.name}" for variable in dashboard.templating.variables} | {"$__rate_interval"}
    taken = set()
    for panel in dashboard.panels:
        place = panel.grid_pos
        cells = {(x, y) for x in range(place.x, place.x + place.w) for y in range(place.y, place.y + place.h)}
        assert not cells & taken, f"{panel.title} lies on another panel"
        assert place.x + place.w <= 24
        taken |= cells
        assert len({target.ref_id for target in panel.targets}) == len(panel.targets)
        asked = {name for target in panel.targets for name in re.findall(r"\$\w+", target.expr)}
        assert asked - known == set()


def test_first_event_that_alerts_is_an_increase() -> None:
    (events,) = re.findall(r'event=~"([^"]+)"', ALERTS.read_text())
    assert set(events.split("|")) - ERRORS - WARNINGS == set()


@needs_promtool
def test_alerts_fire_when_they_should() -> None:
    for command in (
        ["check", "rules", "alerts.yml"],
        ["test", "rules", "alerts_test.yml", "branches_test.yml"],
    ):
        done = subprocess.run(
            ["promtool", *command], cwd=MONITORING, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, done.stdout + done.stderr


@needs_promtool
def test_dashboard_has_expressions_that_prometheus_reads(tmp_path: Path) -> None:
    rules = [
        {"record": f"panel:{index}", "expr": expression.replace("$__rate_interval", "1m")}
        for index, expression in enumerate(_dashboard_expressions())
    ]
    file = tmp_path / "rules.yml"
    file.write_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
    done = subprocess.run(
        ["promtool", "check", "rules", str(file)], capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr


def test_alerts_have_the_severities_of_the_health_summary() -> None:
    rules = re.findall(r"severity: (\w+)}\n +annotations:\n +condition: (\S+)", ALERTS.read_text())
    for severity, condition in rules:
        assert severity == ("critical" if Condition(condition).severity is Severity.CRITICAL else "warning")
    serious = {each for each in Condition if each.severity is not Severity.WARNING}
    assert serious - {condition for _, condition in rules} == set()
    asked = re.findall(r'condition="([^"]+)"', "\n".join([ALERTS.read_text(), *_dashboard_expressions()]))
    assert set(asked) <= set(Condition)


def test_manual_explains_every_alert() -> None:
    page = (MONITORING / "README.md").read_text()
    alerts = re.findall(r"alert: (\w+)", ALERTS.read_text())
    assert [alert for alert in alerts if f"`{alert}`" not in page] == []
