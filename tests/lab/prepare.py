"""Builds and caches the root file systems, the kernel modules and the package that the lab needs.

The tests build them on demand too. Building them in advance keeps the lab's kernels from waiting for it.
With the argument `ci`, this builds only what `make test-ci` needs.
"""

import sys
import tempfile
from pathlib import Path

from tests.lab import kernel, systems
from tests.lab.acceptance.images import CHARON_SYSTEMD, gateway_image
from tests.lab.acceptance.job import build_package
from tests.lab.container_images import IMAGES
from tests.lab.interface_module import copy_modules
from tests.lab.run import SCENARIOS


def main() -> None:
    own = systems.own()
    is_for_ci = sys.argv[1:] == ["ci"]
    for name in systems.chosen(on_both=True):
        kernel.prepare(systems.system(name))
        with tempfile.TemporaryDirectory() as directory:
            copy_modules(systems.system(name), Path(directory))
    gateway_image(own, CHARON_SYSTEMD).make()
    for scenario in () if is_for_ci else SCENARIOS.values():
        for root in getattr(scenario, "roots", ()):
            # Only a release's tests run containers.
            if root is not IMAGES:
                root.make()
    with tempfile.TemporaryDirectory() as directory:
        build_package(own, Path(directory))


if __name__ == "__main__":
    try:
        main()
    except kernel.KernelUnavailableError as error:
        sys.exit(f"the lab cannot be prepared: {error}")
