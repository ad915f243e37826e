"""Builds the images of the Containerfile with buildah, which needs no engine, and unpacks them for the lab.

The base image is made locally instead of being pulled. Layers are cached, so only changed stages are rebuilt.
"""

import json
import shutil
import subprocess
from pathlib import Path
from typing import NamedTuple

from tests.lab.debian_root import DebianRoot, RootUnavailableError, cache, locked

_REPOSITORY = Path(__file__).resolve().parents[2]
_TARGETS = {"gossipsa": "gossipsa", "gossipsa-strongswan": "strongswan"}
"""The Containerfile's stage for each image name."""
_BASE = DebianRoot(name="debian13-minimal", suite="trixie", packages=())
"""The release of the Containerfile's default base."""
_MACHINE_CERTIFICATES = "/etc/ssl/of-this-machine.crt"


class Image(NamedTuple):
    """An unpacked image."""

    root: Path
    entrypoint: list[str]
    command: list[str]
    environment: list[str]


class ContainerImages:
    """The unpacked images. A scenario lists this in its `roots`."""

    @property
    def path(self) -> Path:
        return cache() / "containers"

    def image(self, reference: str) -> Image:
        """Return the image that a manifest names, whatever its registry and tag."""
        name = reference.rpartition("/")[2].partition(":")[0]
        config = json.loads((self.path / f"{name}.json").read_text())["OCIv1"]["config"]
        return Image(self.path / name, config["Entrypoint"], config.get("Cmd", []), config.get("Env", []))

    def make(self) -> None:
        """Build and unpack the images. Raises RootUnavailableError."""
        if not all(map(shutil.which, ("buildah", "crun"))):
            raise RootUnavailableError("containers need two more programs: apt-get install buildah crun")
        _BASE.make()
        self.path.mkdir(exist_ok=True)
        with locked(self.path / "lock"):
            tag = f"localhost/{_BASE.path.name}"
            if tag not in self._buildah("images", "--format", "{{.Name}}").split():
                container = self._buildah("from", "scratch")
                self._buildah("add", container, str(_BASE.path), "/")
                for variable in ("PIP_CERT", "SSL_CERT_FILE"):
                    self._buildah("config", "--env", f"{variable}={_MACHINE_CERTIFICATES}", container)
                self._buildah("commit", "--rm", container, tag)
            for name, target in _TARGETS.items():
                options = ["--layers", "--isolation=chroot", "--pull-never", f"--build-arg=BASE={tag}"]
                self._buildah("build", *options, f"--target={target}", f"--tag={name}", str(_REPOSITORY))
                self._unpack(name)

    def _unpack(self, name: str) -> None:
        description, file = self._buildah("inspect", "--type=image", name), self.path / f"{name}.json"
        if file.exists() and file.read_text() == description:
            return
        file.unlink(missing_ok=True)
        shutil.rmtree(self.path / name, ignore_errors=True)
        container = self._buildah("from", "--pull-never", name)
        try:
            subprocess.run(["cp", "-a", self._buildah("mount", container), self.path / name], check=True)
        finally:
            self._buildah("rm", container)
        file.write_text(description)

    def _buildah(self, *arguments: str) -> str:
        store = [f"--root={self.path / 'store'}", f"--runroot={self.path / 'run'}", "--storage-driver=vfs"]
        done = subprocess.run(["buildah", *store, *arguments], capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise RootUnavailableError(f"buildah {arguments[0]}:\n{done.stdout[-1500:]}{done.stderr[-1500:]}")
        return done.stdout.strip()


IMAGES = ContainerImages()
