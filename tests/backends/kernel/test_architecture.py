"""gossipsa runs only where the kernel's structures have the layout that it assumes."""

import os
import shutil
import subprocess
import sys

import pytest

from gossipsa.backends.kernel.architecture import Architecture, require_supported
from gossipsa.errors import ConfigurationError


@pytest.mark.parametrize(
    "architecture",
    [
        Architecture("i686", "little", 4, 4),
        Architecture("x86_64", "little", 4, 4),
        Architecture("s390x", "big", 8, 8),
        Architecture("mips64", "little", 8, 8),
    ],
)
def test_other_layouts_are_refused(architecture: Architecture) -> None:
    with pytest.raises(ConfigurationError, match=architecture.machine):
        require_supported(architecture)


def test_this_machine_and_arm64_are_accepted() -> None:
    require_supported()
    require_supported(Architecture("aarch64", "little", 8, 8))


@pytest.mark.skipif(
    os.uname().machine != "x86_64" or not shutil.which("setarch"), reason="needs setarch i686"
)
def test_check_refuses_i386() -> None:
    command = ["setarch", "i686", sys.executable, "-m", "gossipsa", "check", "--config", os.devnull]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, "unsupported architecture" in done.stderr) == (78, True), done.stderr
