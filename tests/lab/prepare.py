"""Builds and caches the root file systems and the kernel modules that the lab needs in CI.

The tests build them on demand too. Building them in advance keeps the lab's kernels from waiting for it.
"""

from tests.lab import kernel, systems
from tests.lab.acceptance.drill import DEPLOYMENTS
from tests.lab.acceptance.images import gateway_image
from tests.lab.container_images import IMAGES
from tests.lab.interface_module import NFTABLES
from tests.lab.run import SCENARIOS


def main() -> None:
    own = systems.own()
    for name in systems.chosen(on_both=True):
        kernel.prepare(systems.system(name))
    for ike_daemon in sorted({deployment.ike_daemon for deployment in DEPLOYMENTS.values()}):
        gateway_image(own, ike_daemon).make()
    for scenario in SCENARIOS.values():
        for root in getattr(scenario, "roots", ()):
            # CI runs no containers.
            if root is not IMAGES:
                root.make()
    try:
        kernel.xfrm_interface_module(own)
        kernel.built_module(own, NFTABLES)
    except kernel.InterfacesUnavailableError as error:
        print(f"tests of XFRM interfaces or freezes will be skipped: {error}")


if __name__ == "__main__":
    main()
