"""`gossipsa metrics`."""

import argparse
import math
from typing import Any

lazy from prometheus_client.parser import text_string_to_metric_families

from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.asking import add_config, add_json, ask, print_json


def add_metrics(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "docs/reference/metrics.md describes every metric, and docs/monitoring.md shows how to scrape them "
        "over HTTP.",
        examples=[("Print all metrics", "sudo gossipsa metrics")],
    )
    add_config(parser)
    add_json(parser)
    parser.set_defaults(command=_metrics)


def _metrics(options: argparse.Namespace) -> None:
    text = ask(options.config, "metrics")["text"]
    if options.json:
        print_json({"metrics": _read(text)})
    else:
        print(text, end="")


def _read(text: str) -> list[dict[str, Any]]:
    """The samples in a metrics text, as Prometheus would parse them."""
    return [
        {
            "name": sample.name,
            "kind": family.type,
            "help": family.documentation,
            "labels": sample.labels,
            # JSON cannot represent infinity or NaN.
            "value": sample.value if math.isfinite(sample.value) else None,
        }
        for family in text_string_to_metric_families(text)
        for sample in family.samples
    ]
