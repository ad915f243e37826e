"""The Kubernetes manifests, validated offline. tests/system/test_kubernetes.py runs their pod."""

import shlex
import shutil
from pathlib import Path

import kubernetes_validate
import pytest
import yaml

from gossipsa.backends.strongswan.files.configuration_file import read_settings_file
from gossipsa.cli.commands import build_parser
from tests.lab.pods import MANIFESTS, pod_spec

KUSTOMIZATION = yaml.safe_load((MANIFESTS / "kustomization.yaml").read_text())
CONTAINERS = pod_spec()["initContainers"] + pod_spec()["containers"]


@pytest.mark.parametrize("name", KUSTOMIZATION["resources"])
def test_manifest_matches_the_schema_and_a_misspelt_field_does_not(name: str) -> None:
    manifest = yaml.safe_load((MANIFESTS / name).read_text())
    version = kubernetes_validate.utils.latest_version()
    kubernetes_validate.validate(manifest, version, strict=True)
    manifest["metadata"]["lables"] = {}
    with pytest.raises(kubernetes_validate.ValidationError):
        kubernetes_validate.validate(manifest, version, strict=True)


def test_every_file_image_and_volume_is_defined_and_used() -> None:
    (settings,) = KUSTOMIZATION["configMapGenerator"]
    files = {"kustomization.yaml", *KUSTOMIZATION["resources"], *settings["files"]}
    assert files | {"README.md"} == {each.name for each in MANIFESTS.iterdir()}
    assert {each["image"] for each in CONTAINERS} == {each["name"] for each in KUSTOMIZATION["images"]}
    mounted = {mount["name"] for each in CONTAINERS for mount in each["volumeMounts"]}
    assert mounted == {each["name"] for each in pod_spec()["volumes"]}


def test_gossipsa_accepts_every_command() -> None:
    commands = [each["args"] for each in CONTAINERS if each["image"] == "gossipsa" and "command" not in each]
    (daemon,) = pod_spec()["containers"]
    for hook in (daemon["lifecycle"]["preStop"], daemon["startupProbe"], daemon["livenessProbe"]):
        commands.append(hook["exec"]["command"][1:])
    nodes = [shlex.split(line, comments=True) for line in (MANIFESTS / "nodes.conf").read_text().splitlines()]
    commands += [["enrol", "key", "--no-start", "--name", *words] for words in nodes if words]
    parser = build_parser()
    assert all(parser.parse_args(command).command for command in commands)


def test_pod_has_a_priority_class_of_its_own() -> None:
    shipped = yaml.safe_load((MANIFESTS / "priorityclass.yaml").read_text())
    assert pod_spec()["priorityClassName"] == shipped["metadata"]["name"]


@pytest.mark.parametrize("name", ["strongswan", "gossipsa"])
def test_radius_secret_comes_from_a_secret(name: str, tmp_path: Path) -> None:
    secrets = {each["name"] for each in pod_spec()["volumes"] if "secret" in each}
    (container,) = (each for each in CONTAINERS if each["name"] == name)
    (mount,) = (each["mountPath"] for each in container["volumeMounts"] if each["name"] in secrets)
    directory = tmp_path / Path(mount).relative_to("/etc")
    directory.mkdir()
    (directory / "radius.conf").write_text("charon { plugins { eap-radius {\n secret = word\n } } }\n")
    settings = read_settings_file(Path(shutil.copy(MANIFESTS / "strongswan.conf", tmp_path))).dotted()
    assert settings["charon.plugins.eap-radius.secret"] == "word"
