"""What the numbers of the driver, the kernel and the IKE daemon count, for metrics."""

from __future__ import annotations

TEXTS = {
    "admin_requests": "Requests on the admin socket",
    "admin_requests_bad": "Requests on the admin socket that were refused",
    "counter_dumps": "Readings of the kernel's sequence numbers",
    "counter_dumps_failed": "Readings of the kernel's sequence numbers that failed",
    "datagrams_oversized": "Datagrams on the mesh port that were too long",
    "datagrams_received": "Datagrams received on the mesh port",
    "datagrams_sent": "Datagrams sent from the mesh port",
    "datagrams_stale": "Datagrams on the mesh port that had waited too long to be of use",
    "datagrams_unread": "Datagrams on the mesh port for which there was no room",
    "datagrams_unsent": "Datagrams to other gateways that the host refused to send",
    "frames_dropped": "Messages to other gateways that were given up before they were sent",
    "frames_lost": "Messages to other gateways that were lost with their stream",
    "frames_received": "Messages received over streams",
    "frames_sent": "Messages sent over streams",
    "ike_charon_stops": "Times that charon ended",
    "ike_ha_undecodable": "HA messages of charon that could not be read",
    "ike_messages_ignored": "IKE messages that concerned no client being moved",
    "ike_messages_passed": "IKE messages that concerned a client being moved",
    "ike_messages_sent": "IKE messages sent to clients being moved",
    "ike_messages_unsent": "IKE messages to clients being moved that the host refused to send",
    "ike_probes_answered": "Signs of life from other gateways' IKE daemons",
    "ike_probes_sent": "Questions to other gateways' IKE daemons for a sign of life",
    "announcements_unsent": "Repeated announcements of service addresses that the host refused to send",
    "ike_probes_unsent": "Questions to other gateways' IKE daemons that the host refused to send",
    "ike_resyncs": "Times that charon was asked for all its clients anew",
    "kernel_dropped_events": "Events of packet limits for which there was no room",
    "kernel_dropped_ike_messages": "Copies of IKE messages for which there was no room",
    "kernel_event_overflows": "Times that the kernel lost events, after each of which all SAs were listed",
    "kernel_failed_fence_renewals": "Times the limits of SAs that send large packets whole could not be set "
    "anew: they may end early",
    "kernel_failed_resyncs": "Lists of all SAs, after lost events, that failed",
    "kernel_malformed_events": "Events of the kernel that could not be read",
    "kernel_malformed_ike_datagrams": "Datagrams on the IKE ports that were no IKE message",
    "kernel_send_errors": "Datagrams of the in-memory kernel that the host refused to send",
    "kernel_unanswered": "Payloads that the in-memory kernel could not send back",
    "log_lines_dropped": "Lines of the log and the events file that could not be written",
    "stream_connects_failed": "Connections to other gateways that failed",
    "streams_accepted": "Connections accepted from other gateways",
    "streams_broken": "Connections from other gateways that broke, or carried nonsense",
    "streams_refused": "Connections from other gateways that were too many",
    # As they are now:
    "effects_waiting": "Changes of SAs, policies and routes that wait to be made",
    "frames_waiting": "Messages that wait to be sent over streams",
    "inputs_waiting": "Inputs that the core has not looked at yet",
    "streams_incoming": "Connections from other gateways that are open",
    "streams_outgoing": "Connections to other gateways that are open",
}


def text_of(name: str) -> str:
    """What a number counts; without a text the name has to say it."""
    return TEXTS.get(name) or name.replace("_", " ").capitalize()
