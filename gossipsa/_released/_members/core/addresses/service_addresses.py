class ServiceAddresses:
    def ike_daemon_is(self, *, there, has_clients=False):
        """Note whether the IKE daemon runs. Without it, we take no further address."""
        if there:
            self._ike_daemon.started()
        else:
            self._ike_daemon.stopped()
        self.ike_daemon_changed(has_clients=has_clients)
