"""The details of the event `client-released`."""

ADDRESS_MOVED = "its service address has moved to another gateway"
NOT_IN_CHARON = "charon has lost it, or could not import it"
GONE_AT_START = "it was no longer here when its record came back"
SILENT_AT_STOP = "it is silent, and strongSwan is about to stop"
MOVED_EARLIER = "another gateway has returned an outdated copy from before its move"
