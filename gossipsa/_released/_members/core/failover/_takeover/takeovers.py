class Takeovers:
    @property
    def has_ike_daemon(self):
        return not self._ike_daemon.is_stopped

    def ike_daemon_is(self, *, there, now_ns):
        """Record whether the IKE daemon is running. When it starts, retry the failed installations."""
        if there:
            self._ike_daemon.started()
            self.ike_daemon_started(now_ns=now_ns)
        else:
            self._ike_daemon.stopped()
