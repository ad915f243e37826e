"""The list of features. The rest of the daemon knows them only through it."""

from gossipsa.daemon.features.address_requests.feature import AddressRequestsFeature
from gossipsa.daemon.features.applications.feature import ApplicationsFeature
from gossipsa.daemon.features.arrivals.feature import ArrivalsFeature
from gossipsa.daemon.features.conntrack.feature import ConntrackFeature
from gossipsa.daemon.features.drift.feature import DriftFeature
from gossipsa.daemon.features.drills.feature import DrillsFeature
from gossipsa.daemon.features.ends.feature import EndsFeature
from gossipsa.daemon.features.feature import Feature
from gossipsa.daemon.features.groups.feature import GroupsFeature
from gossipsa.daemon.features.guards.feature import GuardsFeature
from gossipsa.daemon.features.history.feature import HistoryFeature
from gossipsa.daemon.features.initiation.feature import InitiationFeature
from gossipsa.daemon.features.joining.feature import JoiningFeature
from gossipsa.daemon.features.leases.feature import LeasesFeature
from gossipsa.daemon.features.notify.feature import NotifyFeature
from gossipsa.daemon.features.radius.feature import RadiusFeature
from gossipsa.daemon.features.reauthentication.feature import ReauthenticationFeature
from gossipsa.daemon.features.routed.feature import RoutedFeature
from gossipsa.daemon.features.sessions.feature import SessionsFeature
from gossipsa.daemon.features.steering.feature import SteeringFeature
from gossipsa.daemon.features.stops.feature import StopsFeature
from gossipsa.daemon.features.tracking.feature import TrackingFeature

FEATURES: tuple[Feature, ...] = (
    TrackingFeature(),
    EndsFeature(),
    GroupsFeature(),
    ArrivalsFeature(),
    ConntrackFeature(),
    GuardsFeature(),
    RoutedFeature(),
    SteeringFeature(),
    LeasesFeature(),
    InitiationFeature(),
    AddressRequestsFeature(),
    DrillsFeature(),
    DriftFeature(),
    RadiusFeature(),
    ReauthenticationFeature(),
    StopsFeature(),
    JoiningFeature(),
    HistoryFeature(),
    SessionsFeature(),
    NotifyFeature(),
    ApplicationsFeature(),
)
"""In the order in which their tasks are started and called."""
