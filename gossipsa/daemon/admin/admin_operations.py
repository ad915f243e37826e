"""The operations of the admin socket. docs/reference/json.md is generated from this table."""

from gossipsa.daemon.admin.gateway_answers import Events, Found, TakeoversAnswer
from gossipsa.daemon.declarations import Operation
from gossipsa.daemon.features.registry import FEATURES
from gossipsa.findings import Examination
from gossipsa.status import GatewayStatus, Rehearsal, Unserved

OPERATIONS = {
    "status": Operation(
        "Returns this gateway's state, with all its clients or the chosen ones.", ("clients",), GatewayStatus
    ),
    "summary": Operation("Like `status`, but with an empty list of clients.", answer=GatewayStatus),
    "metrics": Operation('Returns `{"text": "..."}` with the metrics in the Prometheus text format.'),
    "offer": Operation(
        'Adds a client to a gateway that has no IKE daemon (`ike = "none"`). For demos and tests.',
        ("client", "state"),
    ),
    "trust": Operation("Installs a newer trust list, and distributes it to the mesh.", ("trust",)),
    "renew": Operation("Distributes renewed mesh identities to their gateways.", ("identities",)),
    "address": Operation("Moves, pins or unpins a service address.", ("address", "action", "to")),
    "drain": Operation(
        "Starts moving all clients to other gateways, and stops taking clients over.",
        ("until_restart", "reconnect"),
    ),
    "undrain": Operation("Ends a drain."),
    "leave": Operation("Leaves the mesh and stops the daemon."),
    "restart": Operation(
        "Replaces the daemon with a new process. On success the connection closes without an answer.",
        ("program",),
    ),
    "explain": Operation(
        "Finds the client named in `about`, and returns its state and history.",
        ("about", "alone"),
        Found,
        asks_mesh=True,
    ),
    "rehearse": Operation(
        "Predicts the failover of the gateway named in `about`, or of this gateway.",
        ("about", "alone"),
        Rehearsal,
    ),
    "move": Operation("Starts a planned move of one client to its first standby.", ("client",)),
    "call-back": Operation(
        "Asks the gateway named in `about` to return a client that was moved there from this gateway.",
        ("client", "about"),
    ),
    "events": Operation("Returns recent events.", ("since", "alone"), Events, asks_mesh=True),
    "members": Operation(
        "Returns each gateway's state, without its clients.", ("alone",), GatewayStatus, asks_mesh=True
    ),
    "doctor": Operation(
        "Has each gateway check itself. If `about` is `fresh`, no result is reused.",
        ("about", "alone"),
        Examination,
        asks_mesh=True,
    ),
    "unserved": Operation(
        "Returns the clients of dead gateways that have no new owner yet.",
        ("alone",),
        Unserved,
        asks_mesh=True,
    ),
    "takeovers": Operation(
        "Returns the timelines of recent takeovers.", ("alone",), TakeoversAnswer, asks_mesh=True
    ),
    **{name: operation for feature in FEATURES for name, operation in feature.operations.items()},
}
