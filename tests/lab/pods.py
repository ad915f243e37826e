"""Runs the pod of examples/kubernetes on a gateway with crun, as a kubelet and a container runtime would.

It follows the manifest's order, commands, environment, volumes, capabilities and hooks. The node is the
gateway's network namespace, a directory for host paths, and a cgroup that stands for the node's root.
"""

import json
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from tests.lab import topology
from tests.lab.container_images import IMAGES
from tests.lab.waiting import wait_until

MANIFESTS = Path(__file__).resolve().parents[2] / "examples/kubernetes"
_CGROUPS = Path("/sys/fs/cgroup")
_TIMEOUT_S = 120
type Objects = Mapping[str, Mapping[str, str]]
"""ConfigMaps and Secrets by name, each with its files by key."""


def pod_spec() -> dict[str, Any]:
    # Imported late: every system of the lab imports all scenarios, and only this machine has PyYAML.
    import yaml  # noqa: PLC0415

    return yaml.safe_load((MANIFESTS / "daemonset.yaml").read_text())["spec"]["template"]["spec"]


def added_capabilities(container: dict[str, Any]) -> list[str]:
    return container["securityContext"]["capabilities"].get("add", [])


class Pod:
    """The gateway pod of one node. `logs` gets the output of each container."""

    def __init__(self, gateway: topology.Gateway, scratch: Path, objects: Objects, *, logs: Path) -> None:
        self._gateway, self._objects, self._logs = gateway, objects, logs
        self._spec = pod_spec()
        assert self._spec["hostNetwork"]
        assert self._spec["shareProcessNamespace"]
        self._containers = {
            each["name"]: each for each in self._spec["initContainers"] + self._spec["containers"]
        }
        self._node = scratch / f"node-{gateway.name}"
        self._directory = self._node / "pod"
        if not (_CGROUPS / "cgroup.controllers").exists():
            subprocess.run(["mount", "-t", "cgroup2", "none", _CGROUPS], check=True)
        self._cgroup = _CGROUPS / f"node-{gateway.name}"
        self._cgroup.mkdir()
        self._running: dict[str, subprocess.Popen[bytes]] = {}

    def create(self) -> None:
        """Make new volumes, and start all containers. Raises RuntimeError if an init container fails."""
        shutil.rmtree(self._directory, ignore_errors=True)
        self._directory.mkdir(parents=True)
        for volume in self._spec["volumes"]:
            self._fill(volume)
        # Like the pause container, this owns the pod's PID namespace and reaps orphans.
        pause = ["unshare", "--pid", "--fork", "--kill-child", "sh", "-c", "while sleep 600; do :; done"]
        self._pause = subprocess.Popen(pause)
        for container in self._spec["initContainers"]:
            name = container["name"]
            self.start(name)
            if container.get("restartPolicy") != "Always":
                if self._running.pop(name).wait(_TIMEOUT_S) != 0:
                    raise RuntimeError(f"{name} failed:\n{self.log(name).read_text()}")
            elif "startupProbe" in container:
                self.wait_for_probe(name, "startupProbe")
        for container in self._spec["containers"]:
            self.start(container["name"])

    def delete(self) -> None:
        """Stop the containers in reverse order, each after its preStop hook."""
        for name in reversed([each for each in self._containers if each in self._running]):
            if hook := self._containers[name].get("lifecycle", {}).get("preStop"):
                self.execute(name, hook["exec"]["command"]).check_returncode()
            self.kill(name, "TERM")
        self.destroy()

    def destroy(self) -> None:
        """Kill all containers at once."""
        self._pause.kill()
        self._pause.wait()
        self._running.clear()

    def start(self, name: str, *, without: str | None = None) -> None:
        """Start a container, optionally without one of the capabilities that the manifest gives it."""
        bundle = self._directory / "bundles" / name
        bundle.mkdir(parents=True, exist_ok=True)
        config = self._runtime_config(self._containers[name], bundle, without=without)
        (bundle / "config.json").write_text(json.dumps(config))
        with self.log(name).open("ab") as log:
            command = self._crun("run", "--bundle", str(bundle), name)
            self._running[name] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def is_running(self, name: str) -> bool:
        return name in self._running and self._running[name].poll() is None

    def kill(self, name: str, signal: str = "KILL") -> None:
        subprocess.run(self._crun("kill", name, signal), check=True)
        self._running.pop(name).wait(_TIMEOUT_S)

    def execute(self, name: str, command: Sequence[str]) -> subprocess.CompletedProcess[str]:
        """Run a command in a container, like `kubectl exec`."""
        return subprocess.run(
            self._crun("exec", name, *command),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=_TIMEOUT_S,
            check=False,
        )

    def wait_for_probe(self, name: str, kind: str) -> None:
        def succeeds() -> bool:
            if self._running[name].poll() is not None:
                raise RuntimeError(f"{name} has exited:\n{self.log(name).read_text()}")
            done = self.execute(name, self._containers[name][kind]["exec"]["command"])
            self.log(f"{name}-{kind}").write_text(done.stdout + done.stderr)
            return done.returncode == 0

        wait_until(succeeds, timeout_s=60, what=f"the {kind} of {name}", interval_s=1.0)

    def log(self, name: str) -> Path:
        return self._logs / f"{self._gateway.name}-{name}.log"

    def volume(self, name: str) -> Path:
        (volume,) = (each for each in self._spec["volumes"] if each["name"] == name)
        if "hostPath" not in volume:
            return self._directory / "volumes" / name
        path = Path(volume["hostPath"]["path"])
        return self._cgroup if path == _CGROUPS else self._node / path.relative_to("/")

    def _fill(self, volume: dict[str, Any]) -> None:
        directory = self.volume(volume["name"])
        directory.mkdir(parents=True, exist_ok=True)
        if "emptyDir" in volume:
            directory.chmod(0o777)
        for source in volume.get("projected", {}).get("sources", [volume]):
            if reference := source.get("configMap") or source.get("secret"):
                name = reference.get("name") or reference["secretName"]
                if reference.get("optional") and name not in self._objects:
                    continue
                files = self._objects[name]
                for item in reference.get("items") or [{"key": key, "path": key} for key in files]:
                    (directory / item["path"]).parent.mkdir(exist_ok=True)
                    (directory / item["path"]).write_text(files[item["key"]])

    def _crun(self, *arguments: str) -> list[str]:
        in_cgroup = ["sh", "-c", f'echo $$ > {self._cgroup}/cgroup.procs && exec "$@"', "sh"]
        return [*in_cgroup, "crun", f"--root={self._directory}/crun", "--cgroup-manager=disabled", *arguments]

    def _runtime_config(
        self, container: dict[str, Any], bundle: Path, *, without: str | None
    ) -> dict[str, Any]:
        """The container in the terms of the OCI runtime specification."""
        image, security = IMAGES.image(container["image"]), container["securityContext"]
        assert security["capabilities"]["drop"] == ["ALL"]
        capabilities = [f"CAP_{each}" for each in added_capabilities(container) if each != without]
        fields = {"spec.nodeName": self._gateway.name, "status.hostIP": self._gateway.address}
        environment = [
            f"{each['name']}={fields[each['valueFrom']['fieldRef']['fieldPath']]}"
            for each in container.get("env", ())
        ]
        arguments = container.get("args", [] if "command" in container else image.command)
        mounts = [
            {
                "destination": each["mountPath"],
                "type": "bind",
                "source": str(self.volume(each["name"]) / each.get("subPath", "")),
                "options": ["bind", "ro" if each.get("readOnly") else "rw"],
            }
            for each in container["volumeMounts"]
        ]
        return {
            "ociVersion": "1.0.0",
            "root": {
                "path": str(_overlay(image.root, bundle)),
                "readonly": security["readOnlyRootFilesystem"],
            },
            "process": {
                "args": [*container.get("command", image.entrypoint), *arguments],
                "cwd": "/",
                "env": ["PATH=/usr/sbin:/usr/bin", *image.environment, *environment],
                "user": {"uid": 0, "gid": 0},
                "noNewPrivileges": not security["allowPrivilegeEscalation"],
                "capabilities": dict.fromkeys(("bounding", "effective", "permitted"), capabilities),
            },
            "mounts": [
                {"destination": "/proc", "type": "proc", "source": "proc"},
                {"destination": "/dev", "type": "tmpfs", "source": "tmpfs"},
                {"destination": "/sys", "type": "sysfs", "source": "sysfs", "options": ["ro"]},
                *mounts,
            ],
            "linux": {
                "namespaces": [
                    {"type": "mount"},
                    {"type": "ipc"},
                    {"type": "pid", "path": f"/proc/{self._pause.pid}/ns/pid_for_children"},
                    {"type": "network", "path": f"/run/netns/{self._gateway.name}"},
                ],
                "readonlyPaths": ["/proc/sys"],
            },
        }


def _overlay(image: Path, bundle: Path) -> Path:
    """Mount a writable layer over an image, in which the runtime creates mount points."""
    root = bundle.parents[2] / "roots" / bundle.name
    if not root.exists():
        for name in ("upper", "work", "merged"):
            (root / name).mkdir(parents=True)
        options = f"lowerdir={image},upperdir={root}/upper,workdir={root}/work"
        subprocess.run(["mount", "-t", "overlay", "overlay", "-o", options, root / "merged"], check=True)
    return root / "merged"
