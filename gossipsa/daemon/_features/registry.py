"""The list of features. The rest of the daemon knows them only through it."""

from __future__ import annotations

from gossipsa.daemon._features.address_requests.feature import AddressRequestsFeature
from gossipsa.daemon._features.applications.feature import ApplicationsFeature
from gossipsa.daemon._features.arrivals.feature import ArrivalsFeature
from gossipsa.daemon._features.connections.feature import ConnectionsFeature
from gossipsa.daemon._features.drift.feature import DriftFeature
from gossipsa.daemon._features.ends.feature import EndsFeature
from gossipsa.daemon._features.feature import Feature
from gossipsa.daemon._features.groups.feature import GroupsFeature
from gossipsa.daemon._features.guards.feature import GuardsFeature
from gossipsa.daemon._features.history.feature import HistoryFeature
from gossipsa.daemon._features.initiation.feature import InitiationFeature
from gossipsa.daemon._features.leases.feature import LeasesFeature
from gossipsa.daemon._features.notify.feature import NotifyFeature
from gossipsa.daemon._features.radius.feature import RadiusFeature
from gossipsa.daemon._features.reauthentication.feature import ReauthenticationFeature
from gossipsa.daemon._features.routed.feature import RoutedFeature
from gossipsa.daemon._features.stops.feature import StopsFeature
from gossipsa.daemon._features.tracking.feature import TrackingFeature
from gossipsa.daemon._features.verify.feature import VerifyFeature

FEATURES: tuple[Feature, ...] = (
    TrackingFeature(),
    EndsFeature(),
    GroupsFeature(),
    ArrivalsFeature(),
    ConnectionsFeature(),
    GuardsFeature(),
    RoutedFeature(),
    LeasesFeature(),
    InitiationFeature(),
    AddressRequestsFeature(),
    VerifyFeature(),
    DriftFeature(),
    RadiusFeature(),
    ReauthenticationFeature(),
    StopsFeature(),
    HistoryFeature(),
    NotifyFeature(),
    ApplicationsFeature(),
)
"""In the order in which their tasks are started and called."""
