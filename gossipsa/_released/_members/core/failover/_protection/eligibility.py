class Eligibility:
    def ike_daemon_is(self, *, there):
        """Note whether the IKE daemon runs. Without it, all copies count as unchecked."""
        if there:
            self._ike_daemon.started()
        else:
            self._ike_daemon.stopped()
        self.ike_daemon_changed()
