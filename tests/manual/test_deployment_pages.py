"""Quick checks of the pages that the acceptance lab follows."""

import shlex
import shutil
import subprocess
from itertools import takewhile

import pytest

from gossipsa.cli.commands import build_parser
from tests.lab.acceptance.console import WORKSTATION
from tests.lab.acceptance.deployment import CHECK
from tests.lab.acceptance.drill import DEPLOYMENTS, SWITCH_OVER
from tests.lab.acceptance.manual import Command, Edit, File, read_page


def final_files(name):
    """Return the files of a deployment after all edits, by host and path."""
    deployment = DEPLOYMENTS[name]
    page = deployment.sections()
    files = {(each.name, "/etc/frr/daemons"): "bgpd=no\n" for each in deployment.gateways}
    for step in (step for steps in page.values() for step in steps):
        if isinstance(step, File):
            files[step.host, step.path] = step.text
        elif isinstance(step, Edit):
            files[step.host, step.path] = step.apply(files[step.host, step.path])
    return files


@pytest.mark.parametrize("name", DEPLOYMENTS)
def test_every_step_names_a_host_of_the_deployment(name):
    deployment = DEPLOYMENTS[name]
    hosts = {each.name for each in (*deployment.gateways, *deployment.page_users)}
    assert {step.host for steps in deployment.sections().values() for step in steps} - {*WORKSTATION} == hosts


@pytest.mark.parametrize("name", DEPLOYMENTS)
def test_gossipsa_accepts_the_options_of_every_command(name):
    parser = build_parser()
    steps = [step for steps in DEPLOYMENTS[name].sections().values() for step in steps]
    commands = [shlex.split(step.text.replace("\\\n", "")) for step in steps if isinstance(step, Command)]
    parsed = [parser.parse_args(arguments) for program, *arguments in commands if program == "gossipsa"]
    assert parsed


@pytest.mark.parametrize(
    "name",
    [name for name, each in DEPLOYMENTS.items() if SWITCH_OVER in each.sections() and each.page != "setup"],
)
def test_edits_remove_the_old_pool_on_every_gateway(name):
    gateways = [each.name for each in DEPLOYMENTS[name].gateways]
    configurations = [
        text
        for (host, path), text in final_files(name).items()
        if host in gateways and path.endswith(("swanctl.conf", "ipsec.conf"))
    ]
    assert len(configurations) == len(gateways)
    assert not any("addrs = 10." in text or "rightsourceip=10." in text for text in configurations)


@pytest.mark.parametrize("host", ["alpha", "beta"])
def test_tutorial_has_one_install_and_one_command_on_each_gateway(host):
    sections = takewhile(lambda each: each[0] != CHECK, read_page("tutorial", ["alpha", "beta"]).items())
    install, setup = (step.text for _, steps in sections for step in steps if step.host == host)
    assert install.startswith("apt install ./gossipsa_")
    assert "gossipsa setup" in setup


def test_each_gateway_gets_its_own_values():
    text = final_files("frr")["frankfurt", "/etc/frr/frr.conf"]
    assert "router-id 10.0.3.10\n" in text
    assert "neighbor 10.0.3.1 next-hop-self" in text
    assert "10.0.1." not in text


@pytest.mark.skipif(shutil.which("bird") is None, reason="needs BIRD")
def test_bird_accepts_its_configuration(tmp_path):
    file = tmp_path / "bird.conf"
    file.write_text(final_files("bird")["amsterdam", "/etc/bird/bird.conf"])
    subprocess.run(["bird", "-p", "-c", file], check=True)
