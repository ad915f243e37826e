"""Quick checks of the pages that the acceptance lab follows."""

import shlex
from itertools import takewhile

import pytest

from gossipsa.cli.commands import build_parser
from tests.lab.acceptance.console import WORKSTATION
from tests.lab.acceptance.deployment import CHECK
from tests.lab.acceptance.drill import DEPLOYMENTS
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


def gossipsa_commands(deployment):
    """Yield the host and arguments of each gossipsa command, also at the end of a pipeline."""
    for step in (step for steps in deployment.sections().values() for step in steps):
        if isinstance(step, Command):
            program, *arguments = shlex.split(step.text.replace("\\\n", "").rpartition(" | ")[2])
            if program == "gossipsa":
                yield step.host, arguments


@pytest.mark.parametrize("name", DEPLOYMENTS)
def test_every_step_names_a_host_of_the_deployment(name):
    deployment = DEPLOYMENTS[name]
    hosts = {each.name for each in (*deployment.gateways, *deployment.page_users)}
    assert {step.host for steps in deployment.sections().values() for step in steps} - {*WORKSTATION} == hosts


@pytest.mark.parametrize("name", DEPLOYMENTS)
def test_gossipsa_accepts_the_options_of_every_command(name):
    parser = build_parser()
    assert [parser.parse_args(arguments) for _, arguments in gossipsa_commands(DEPLOYMENTS[name])]


@pytest.mark.parametrize("name", sorted(DEPLOYMENTS.keys() - {"authority"}))
def test_each_gateway_runs_setup_once(name):
    hosts = [host for host, arguments in gossipsa_commands(DEPLOYMENTS[name]) if arguments[0] == "setup"]
    assert sorted(hosts) == sorted(each.name for each in DEPLOYMENTS[name].gateways)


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
