"""The kernel backends, through which gossipsa reads and changes SAs, policies and routes.

Start with the `Kernel` interface in `backend`. `xfrm` implements it for Linux. `memory` and `memory_sad`
implement it in user space, for the demo, the tests and the simulator. `direct_install` and `client_sas`
install SAs on gateways without an IKE daemon. The other modules are shared helpers.
"""
