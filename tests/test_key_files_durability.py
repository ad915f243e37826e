"""A new file survives a power cut only if every directory that gained an entry was synced."""

import os
from pathlib import Path

import pytest

from gossipsa.cli.setup.plan.plan import FilePlan
from gossipsa.key_files import append_to_file, write_private_file


def write_planned(file, text):
    FilePlan(file=file, old=None, new=text).write()


@pytest.mark.parametrize(
    ("write", "name"),
    [
        (write_private_file, "a/b/file"),
        (write_planned, "a/b/file"),
        (append_to_file, "file"),
    ],
)
def test_new_file_is_synced_with_its_directories(write, name, tmp_path, monkeypatch):
    synced, fsync = set(), os.fsync

    def recording_fsync(descriptor):
        synced.add(os.fstat(descriptor).st_ino)
        fsync(descriptor)

    monkeypatch.setattr(os, "fsync", recording_fsync)
    write(tmp_path / name, "text")
    assert {(tmp_path / each).stat().st_ino for each in (name, *Path(name).parents)} <= synced
