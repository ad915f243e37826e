"""The pair without gossipsa, for the benchmark: keepalived moves the addresses, and clients reconnect.

Both are tuned for a short outage. The module takes the arguments of `run.py`.
"""

from tests.lab.acceptance.clients import LabClient, User
from tests.lab.acceptance.manual import Edit
from tests.lab.acceptance.matrix.mesh import PING_INTERVAL_S, Mesh, Status
from tests.lab.acceptance.matrix.run import main
from tests.lab.acceptance.traffic import ANY_SOURCE, Flow, Traffic
from tests.lab.vrrp_pair import replace_in

_INSTANCE = "vrrp_instance vpn {\n"
_TUNED = """global_defs {
    script_user root
    vrrp_version 3
    vrrp_priority -10
}
vrrp_script charon {
    script "/bin/grep -q :01F4 /proc/net/udp"
    interval 1
    timeout 5
}
vrrp_instance vpn {
    state BACKUP
    nopreempt
    advert_int 0.1
    track_interface {
        eth1
    }
    track_script {
        charon
    }
"""
"""01F4 is charon's port 500."""


class KeepalivedPair(Mesh):
    has_predictions = False
    outage_patience_s = 60.0

    def start_traffic(self) -> Traffic:
        """Only clients ping, because one that reconnects can get another virtual IP."""
        flows = [
            Flow(f"{each.name} > server", each.name, ANY_SOURCE, self.layout.server) for each in self.clients
        ]
        return Traffic(flows, interval_s=PING_INTERVAL_S)

    def statuses(self) -> dict[str, Status]:
        return {}

    def is_ready(self) -> bool:
        return len(self.holders()) == 1

    def _set_up(self) -> None:
        self._page["Starting point"] += [
            Edit(each.name, "/etc/keepalived/keepalived.conf", ((_INSTANCE, _TUNED),))
            for each in self.gateways
        ]
        self._start_without_gossipsa()

    def _start_client(self, user: User) -> LabClient:
        client = super()._start_client(user)
        if user in self.layout.users:
            charon = client.charon
            charon.stop()
            replace_in(
                charon.swanctl_directory / "swanctl.conf",
                {
                    "vpn {": "vpn {\ndpd_delay = 2\nkeyingtries = 0",
                    "net {": "net {\ndpd_action = restart\nclose_action = start",
                },
            )
            retransmission = "charon {\nretransmit_tries = 3\nretransmit_timeout = 1\nretransmit_base = 1.4"
            replace_in(charon.directory / "strongswan.conf", {"charon {": retransmission})
            charon.start()
            charon.wait_ready()
        return client


if __name__ == "__main__":
    main(KeepalivedPair)
