"""Help texts for the counters and gauges of the daemon's sockets and queues, the kernel and charon."""

from gossipsa.daemon.features.registry import FEATURES

COUNTERS = {
    "admin_requests": "Requests on the admin socket",
    "admin_requests_bad": "Requests on the admin socket that were refused or failed",
    "announcements_unsent": "Repeated ARP or neighbour announcements of service addresses that could not be "
    "sent",
    "sequence_number_reads": "Reads of ESP sequence numbers from the kernel",
    "sequence_number_reads_failed": "Failed reads of ESP sequence numbers from the kernel",
    "datagrams_oversized": "UDP packets on the mesh port that were dropped because they were too long",
    "datagrams_received": "UDP packets received on the mesh port",
    "datagrams_sent": "UDP packets sent from the mesh port",
    "datagrams_stale": "UDP packets on the mesh port that were dropped because they were queued for too long",
    "datagrams_unread": "UDP packets on the mesh port that were dropped because the receive queue was full",
    "datagrams_unsent": "UDP packets to other gateways that could not be sent",
    "frames_dropped": "TCP messages to other gateways that were dropped before they were sent",
    "frames_lost": "TCP messages to other gateways that were lost because their connection broke",
    "frames_received": "Messages received from other gateways over TCP",
    "frames_sent": "Messages sent to other gateways over TCP",
    "ike_activation_refused": "Clients whose imported SAs could not be activated in charon",
    "ike_charon_stops": "Times that charon stopped",
    "ike_ha_foreign": "Packets on the HA port that were discarded because they came from another address",
    "ike_ha_overflow": "HA messages from charon that were lost because the receive buffer was full",
    "ike_ha_refused": "HA messages that could not be delivered because charon was not listening",
    "ike_ha_undecodable": "HA messages from charon that could not be decoded",
    "ike_ha_untrusted": "HA messages that were discarded because the sender could not be verified as charon",
    "ike_import_refused": "Clients whose SAs could not be imported into charon",
    "ike_messages_ignored": "IKE messages that gossipsa ignored because they did not concern a moving client",
    "ike_messages_passed": "IKE messages received from clients during a failover or planned move",
    "ike_messages_sent": "IKE messages, such as redirects, sent to clients during a failover or planned move",
    "ike_messages_unsent": "IKE messages to clients that could not be sent",
    "ike_neglected_half_open_expired": "IKE_SAs that are no longer tracked because they were never "
    "established",
    "ike_neglected_too_many_children": "CHILD_SAs that were ignored because their client has too many",
    "ike_neglected_too_many_clients": "Clients that were ignored because the client table was full",
    "ike_neglected_too_many_generations": "Old IKE_SAs that are no longer tracked because their client has "
    "too many",
    "ike_neglected_too_many_half_open": "Half-open IKE_SAs that are no longer tracked because there were too "
    "many",
    "ike_neglected_unknown_ike_sa": "HA messages that were ignored because they concern an unknown IKE_SA",
    "ike_neglected_unusable": "HA messages that were ignored because they are incomplete, or describe an SA "
    "that cannot fail over",
    "ike_probes_answered": "Liveness probes that other gateways' IKE daemons answered",
    "ike_probes_sent": "Liveness probes sent to other gateways' IKE daemons",
    "ike_probes_unsent": "Liveness probes that could not be sent",
    "ike_resyncs": "Times that charon was asked to send IKE_SAs again",
    "kernel_dropped_events": "Packet limit events from the kernel that were dropped because the queue was "
    "full",
    "kernel_dropped_ike_messages": "Captured IKE messages that were dropped because the queue was full",
    "kernel_event_overflows": "Times that the kernel dropped XFRM events, so that all SAs were listed again",
    "kernel_failed_fence_renewals": "Failed renewals of the packet limits of SAs that send large packets "
    "unsegmented; such an SA may expire early",
    "kernel_failed_resyncs": "Failed attempts to list all SAs after the kernel had dropped events",
    "kernel_malformed_events": "XFRM events that could not be decoded",
    "kernel_malformed_ike_datagrams": "UDP packets on the IKE ports that were not valid IKE messages",
    "kernel_send_errors": "UDP packets that the in-memory kernel could not send",
    "kernel_unanswered": "Payloads that the in-memory kernel could not echo to a client",
    "log_lines_dropped": "Lines that could not be written to the log or the events file",
    "stream_connects_failed": "Failed attempts to open a TCP connection to another gateway",
    "streams_accepted": "TCP connections accepted on the mesh port",
    "streams_broken": "Incoming TCP connections that broke, timed out or sent invalid data",
    "streams_refused": "Incoming TCP connections that were closed because there were too many",
    **{name: text for feature in FEATURES for name, text in feature.counters.items()},
}
"""Exported with the suffix `_total`."""
GAUGES = {
    "clients_kernel_only": "Clients that have traffic after a takeover, but are not in charon yet",
    "effects_waiting": "Changes to SAs, policies and routes that are queued",
    "frames_waiting": "TCP messages to other gateways that are queued",
    "inputs_waiting": "Received messages and other inputs that the daemon has not processed yet",
    "streams_incoming": "Open TCP connections from other gateways",
    "streams_outgoing": "Open TCP connections to other gateways",
}
TEXTS = COUNTERS | GAUGES


def text_of(name: str) -> str:
    """The help text of a counter or gauge; its name in words if it has none."""
    return TEXTS.get(name) or name.replace("_", " ").capitalize()
