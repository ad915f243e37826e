"""Reads the syntax of keepalived.conf(5): blocks, includes, parameters and conditions."""

import glob
import os
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from gossipsa.config_files.input_files import FILE_BYTES_MAX, file_bytes, is_file
from gossipsa.plain_text import saved_text

_DEPTH_MAX = 10
_FILES_MAX = 2_000
_LINE_MAX = 4_096
_WORD = re.compile(r'"(?:[^"\\]|\\.)*"|[#!].*|[{}]|[^\s{}#!"]+')
_DEFINITION = re.compile(r"\s*\$(\w+)\s*=(.*)")
_PARAMETER = re.compile(r"\$\{(\w+)\}|\$(\w+)")
_CONDITION = re.compile(r"\s*@(\^?)(\S+)(.*)")


@dataclass(slots=True, eq=False)
class Statement:
    """A line, with the block that follows it. A quoted text is one word."""

    words: list[str]
    file: Path = Path()
    line: int = 0
    block: list[Statement] = field(default_factory=list)

    @property
    def keyword(self) -> str:
        return self.words[0]

    @property
    def name(self) -> str:
        """The first argument, if any."""
        return self.after(self.keyword)

    def after(self, word: str) -> str:
        """The word that follows another in this line, if any."""
        return self.words[self.words.index(word) + 1] if word in self.words[:-1] else ""

    def named(self, *keywords: str) -> list[Statement]:
        """The block's statements that have one of these keywords."""
        return [each for each in self.block if each.keyword in keywords]

    def inside(self, *keywords: str) -> list[Statement]:
        """The lines of the inner blocks that have one of these keywords."""
        return [line for each in self.named(*keywords) for line in each.block]

    def value(self, keyword: str) -> str:
        """The value of a setting in the block; empty if it is not set."""
        return next((each.name for each in reversed(self.named(keyword))), "")

    def walk(self) -> Iterator[tuple[Statement, Statement]]:
        """All statements below this one in the order of the file, each after its parent."""
        pending = [(self, each) for each in reversed(self.block)]
        while pending:
            parent, statement = pending.pop()
            yield parent, statement
            pending += [(statement, each) for each in reversed(statement.block)]


def read_configuration(files: Iterable[Path], config_id: str, unreadable: list[Path]) -> Statement:
    """Returns a statement whose block is the whole configuration. Never raises.

    Args:
        config_id: selects the lines that start with `@ID` or `@^ID`.
        unreadable: gets the files that cannot be read, are too large, or include themselves.
    """
    reader = _Reader(config_id, unreadable)
    for file in files:
        reader.read(file, ())
    return reader.opened[0]


class _Reader:
    def __init__(self, config_id: str, unreadable: list[Path]) -> None:
        self.opened = [Statement([""])]
        self._config_id = config_id
        self._parameters = {"_INSTANCE": config_id}
        self._unreadable = unreadable
        self._files_left, self._bytes_left = _FILES_MAX, FILE_BYTES_MAX

    def read(self, file: Path, including: tuple[str, ...]) -> None:
        for number, written in enumerate(self._text(file, including).splitlines(), start=1):
            self._parameters["_PWD"] = str(file.parent)
            words = [word for word in _WORD.findall(self._expand(written)) if word[0] not in "#!"]
            if len(words) < 2 or not re.fullmatch("include[rmwba]?", words[0]):
                self._add(words, file, number)
            elif self._files_left >= 0 and "\0" not in words[1]:
                for each in sorted(glob.glob(str(file.parent / words[1].strip('"')))):
                    self.read(Path(each), (*including, os.path.realpath(file)))

    def _text(self, file: Path, including: tuple[str, ...]) -> str:
        self._files_left -= 1
        if file in self._unreadable:
            return ""
        try:
            if not is_file(file):
                return ""
            is_endless = len(including) > _DEPTH_MAX or os.path.realpath(file) in including
            if self._files_left >= 0 and not is_endless:
                data = file_bytes(file, self._bytes_left)
                self._bytes_left -= len(data)
                return saved_text(data)
        except OSError:
            pass
        self._unreadable.append(file)
        return ""

    def _expand(self, line: str) -> str:
        def expanded(text: str) -> str:
            return _PARAMETER.sub(lambda use: self._parameters.get(use[1] or use[2], use[0]), text)[
                :_LINE_MAX
            ]

        line = line[:_LINE_MAX]
        if condition := _CONDITION.match(line):
            line = condition[3] if (condition[2] == self._config_id) != bool(condition[1]) else ""
        if definition := _DEFINITION.match(line):
            self._parameters[definition[1]] = expanded(definition[2].strip())
            return ""
        return expanded(line)

    def _add(self, words: list[str], file: Path, number: int) -> None:
        is_new = True
        for word in words:
            block = self.opened[-1].block
            if word == "{":
                self.opened.append(block[-1] if block else Statement([""]))
            elif word != "}":
                if is_new:
                    block.append(Statement([], file, number))
                block[-1].words.append(word[1:-1].replace('\\"', '"') if word[0] == '"' else word)
            elif len(self.opened) > 1:
                self.opened.pop()
            is_new = word in ("{", "}")
