"""Writes the files that version 0.3.0 introduced. Run it in its source or a later one, after `record.py`."""

import sys
from ipaddress import ip_address
from pathlib import Path

sys.path.insert(0, "")

from gossipsa.backends.kernel.backend import SaId
from gossipsa.backends.radius.session import Request, Session, StatusType
from gossipsa.backends.radius.session_file import SavedSa, SavedSession, SavedState, write_state
from gossipsa.cli import main
from gossipsa.core.mesh.radius_messages import Usage
from gossipsa.daemon.state_files import write_pins
from gossipsa.ipsec.security_association import IkeSpis

directory = Path(sys.argv[1])
authority = [f"--key={directory}/authority.key", f"--trust={directory}/trust"]
assert (
    main(["authority", "enrolment-key", *authority, "--name=rome", f"--out={directory}/enrolment.key"]) == 0
)

address, session = ip_address("192.0.2.1"), Session(timeout_s=60)
write_pins(directory / "state", [address])
saved = SavedSession(
    client=bytes(16),
    spis=IkeSpis(b"i" * 8, b"r" * 8),
    session=session,
    inherited=Usage(bytes_in=1),
    counted=Usage(bytes_in=2),
    sas=(SavedSa(id=SaId(256, address), is_inbound=True, mark=(3, 4)),),
)
stop = Request(status=StatusType.STOP, session=session)
write_state(directory / "state", SavedState(sessions=(saved,), requests=(stop,)))
