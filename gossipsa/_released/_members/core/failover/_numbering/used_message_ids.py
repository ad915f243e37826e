"""The separate steps of earlier releases, expressed by today's repair."""


class UsedMessageIds:
    def ike_daemon_stopped(self, *, is_hung):
        self._ike_daemon.stopped(is_hung=is_hung)

    def ike_daemon_started(self, *, resumed, now_ns):
        self._ike_daemon.started()
        self.repeat_missed(resumed=resumed, now_ns=now_ns)

    def skip(self, case, redirect):
        """Make our IKE daemon skip a redirect's message IDs. Returns False if that is not necessary."""
        ids = case.watch_message_ids()
        if ids.spis != redirect.spis or ids.end >= redirect.end_message_id:
            return False
        ids.want(redirect.end_message_id)
        self._skip(case, ids)
        self._replicate(case)
        return True

    def catch_up(self, case, redirect, *, was_called=True, is_told=True, now_ns):
        """After a redirect has ended, keep sending its outstanding requests until the client accepts them."""
        ids = case.watch_message_ids()
        if ids.spis != redirect.spis:
            return
        ids.redirect, ids.position = redirect, redirect.message_ids_left().start
        ids.is_reclaim = was_called and redirect.answered is None
        ids.is_certain = 0 < redirect.next_message_id == ids.position
        ids.want(redirect.end_message_id)
        if is_told:
            ids.passed, ids.skipping = max(ids.passed, redirect.end_message_id), None
        self.begin_again(case, now_ns=now_ns)

    def fill(self, case, message_ids, *, is_first_known=False, now_ns):
        """Send requests of our own with message IDs that the client may still be waiting for."""
        ids = case.watch_message_ids()
        ids.position, ids.is_certain = message_ids.start, is_first_known
        ids.passed = max(ids.passed, message_ids.stop)
        self.begin_again(case, now_ns=now_ns)

    def resume(self, case):
        """Stop retransmitting, and return the redirect with outstanding requests on the current IKE_SA."""
        from gossipsa.core.failover._state.client_contexts import Due

        self._deadlines.cancel(Due.UNTAKEN, case)
        if (ids := case.window) is None:
            return None
        redirect, ids.redirect = ids.redirect, None
        return redirect


def expected_when_found(case):
    """The request that the IKE daemon expected when a client that had been taken over was adopted."""
    ids = case.window
    if ids is None or ids.uncached is None or case.installed.found_ns is None:
        return None
    return ids.uncached + 1
