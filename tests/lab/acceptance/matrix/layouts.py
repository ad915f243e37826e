"""What faults need to know about a deployment."""

from tests.lab.acceptance.deployment import Deployment


class Layout(Deployment):
    service_address = ""
    ike_unit = "strongswan"
