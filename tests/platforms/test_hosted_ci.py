"""The hosted workflow runs the same lab, whatever its runner's kernel supports."""

from pathlib import Path

import yaml

from tests.lab import kernel


def test_workflow_keeps_the_lab_off_a_runner_kernel_with_esp(monkeypatch):
    monkeypatch.setattr(kernel, "host_has_esp", lambda: True)
    monkeypatch.delenv("GOSSIPSA_LAB_KERNEL", raising=False)
    monkeypatch.setattr(kernel, "chosen_clock", lambda: kernel.REAL)
    assert kernel.uses_host_kernel()
    workflow = yaml.safe_load((Path(__file__).parents[2] / ".github/workflows/ci.yml").read_text())
    for name, value in workflow["jobs"]["test"]["env"].items():
        monkeypatch.setenv(name, value)
    assert not kernel.uses_host_kernel()
