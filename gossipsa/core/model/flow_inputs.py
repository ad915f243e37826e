"""The inputs by which a driver reports the kernel's connection tracking entries."""

from __future__ import annotations

from collections.abc import Mapping

from gossipsa.core.model.flows import Flow
from gossipsa.core.model.inputs import Input
from gossipsa.identifiers import IpAddress


class FlowInput(Input, frozen=True):
    """Base of the inputs about flows."""


class FlowsEnabled(FlowInput, frozen=True):
    """Start replicating flows. Until this input, the core sends none and stores none."""

    per_client_max: int
    nat_addresses: Mapping[IpAddress, tuple[IpAddress, ...]]
    """For each service address, the addresses that move with it."""


class FlowsChanged(FlowInput, frozen=True):
    """The kernel has reported entries, of clients or not. No original tuple occurs twice."""

    flows: tuple[Flow, ...]
    ended: tuple[Flow, ...] = ()


class FlowListingBegan(FlowInput, frozen=True):
    """All entries of the kernel follow as `FlowsChanged`, and then `FlowListingEnded`."""


class FlowListingEnded(FlowInput, frozen=True):
    """The listing is complete. An entry that it did not contain has ended."""
