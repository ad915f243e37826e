"""Commands that the demo suggests, in a form that works in the reader's shell."""

import os
import shlex
import shutil
import sys
from pathlib import Path

from gossipsa.config_files.input_files import path_exists


def typed_command(*arguments: str) -> str:
    """Return a command line that runs this installation of gossipsa, even if it is not on the PATH."""
    on_path = shutil.which("gossipsa")
    own = Path(sys.executable).with_name("gossipsa")
    if on_path and (not path_exists(own) or own.samefile(on_path)):
        program = ["gossipsa"]
    elif path_exists(own):
        is_below = own.parent.parent.is_relative_to(Path.cwd())
        program = [os.path.relpath(own) if is_below else str(own)]
    else:
        program = [sys.executable, "-m", "gossipsa"]
    return shlex.join([*program, *arguments])
