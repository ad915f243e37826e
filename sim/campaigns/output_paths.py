"""Argument types for options that name where output goes.

They prepare the path while the command line is parsed, so that a long run does not fail at its end.
"""

import argparse
import tempfile
from pathlib import Path


def output_directory(text: str) -> Path:
    """Creates a directory, with its parents, and checks that a file can be created in it."""
    directory = Path(text)
    try:
        directory.mkdir(parents=True, exist_ok=True)
        tempfile.TemporaryFile(dir=directory).close()
    except OSError as error:
        raise argparse.ArgumentTypeError(
            f"cannot use {directory} as a directory: {error.strerror}. Choose a writable path."
        ) from None
    return directory


def output_file(text: str) -> Path:
    """Creates a file and its parent directories if they are missing. Existing content is kept."""
    file = Path(text)
    try:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.open("a").close()
    except OSError as error:
        raise argparse.ArgumentTypeError(
            f"cannot write to {file}: {error.strerror}. Choose a writable path."
        ) from None
    return file
