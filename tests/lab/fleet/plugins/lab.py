"""An Ansible connection to the lab's hosts, which run no SSH server: it enters their namespaces."""

import shlex
from pathlib import Path

from ansible.plugins.connection.local import Connection as Local

DOCUMENTATION = """
name: lab
short_description: Runs tasks on a host of the acceptance lab
description: Enters the namespaces of the host's systemd.
author: gossipsa maintainers
extends_documentation_fragment: [connection_pipelining]
options:
  enter:
    description: A command that runs its arguments on the host.
    vars: [{name: ansible_lab_enter}]
  become_success_timeout: {description: As for a local connection., type: int, default: 10}
  become_strip_preamble: {description: As for a local connection., type: bool, default: true}
"""


class Connection(Local):
    transport = "lab"

    def exec_command(self, cmd, in_data=None, sudoable=True):
        return super().exec_command(f"{self.get_option('enter')} sh -c {shlex.quote(cmd)}", in_data, sudoable)

    def put_file(self, in_path, out_path):
        status, _, error = self.exec_command(
            f"cat > {shlex.quote(out_path)}", Path(in_path).read_bytes(), False
        )
        assert status == 0, error
