class ActivationRetries:
    def ike_daemon_stopped(self):
        self._ike_daemon.stopped()

    def ike_daemon_started(self, *, resumed, now_ns):
        self._ike_daemon.started()
        self.retry_postponed(resumed=resumed, now_ns=now_ns)
