"""The repair of message IDs now sends the reclaim."""

from gossipsa.core.failover._state import states


class Reclaim:
    def activated(self, client, *, now_ns):
        """Send the waiting requests, now that our IKE daemon has skipped their IDs."""
        if (context := self._contexts.ours(client)) is not None:
            self._used_message_ids.skipped(context, is_applied=True, now_ns=now_ns)

    def call_now(self, case, *, now_ns):
        """Send the reclaim immediately, because the path to the client has just opened."""
        if case.state is states.State.RECALLING:
            self._used_message_ids.send(case, now_ns)
