"""Directories that released versions have written, each packed into a JSON file: see samples/README.md."""

import base64
import json
from pathlib import Path

DIRECTORY = Path(__file__).with_name("samples")
_HERE = "$DIRECTORY"
"""Stands for the directory's own path, which setup writes into files and into the names of backups."""


def versions(part, *, since="0.1.0"):
    """The versions that have a sample of this part, oldest first."""
    found = (file.parent.name for file in DIRECTORY.glob(f"*/{part}.json"))
    return sorted((each for each in found if order(each) >= order(since)), key=order)


def order(version):
    return tuple(map(int, version.split(".")))


def pack(directory, version, part):
    """Store the files of a directory as a sample."""
    files = {}
    for file in sorted(each for each in directory.rglob("*") if each.is_file()):
        name = str(file.relative_to(directory)).replace(str(directory), f"/{_HERE}")
        files[name] = {"mode": f"{file.stat().st_mode & 0o777:o}"}
        try:
            files[name]["text"] = file.read_bytes().decode("ascii").replace(str(directory), _HERE)
        except UnicodeError:
            files[name]["base64"] = base64.b64encode(file.read_bytes()).decode()
    (DIRECTORY / version).mkdir(exist_ok=True)
    (DIRECTORY / version / f"{part}.json").write_text(json.dumps(files, indent=1) + "\n")


def unpack(directory, version, part):
    """Write a sample into a directory, as if that version had run there."""
    for name, saved in json.loads((DIRECTORY / version / f"{part}.json").read_text()).items():
        file = directory / name.replace(f"/{_HERE}", str(directory))
        file.parent.mkdir(parents=True, exist_ok=True)
        if "text" in saved:
            file.write_bytes(saved["text"].replace(_HERE, str(directory)).encode())
        else:
            file.write_bytes(base64.b64decode(saved["base64"]))
        file.chmod(int(saved["mode"], 8))
    return directory
