"""Changes single settings of a text in the format of strongswan.conf(5), and keeps everything else."""

import re

_TOKEN = re.compile(
    r"""\#[^\n]*
    | (?P<key>[^\s={}\#]+)[ \t]*=[ \t]*(?P<value>"(?:[^"\\]|\\.)*"|(?:[ \t]*[^\s\#}])*)
    | (?P<section>[^\s={}\#:]+)\s*(?::[^{}\n]*)?\{
    | (?P<end>\})
    | [^\s={}\#]+""",
    re.VERBOSE | re.DOTALL,
)
_INDENT = "    "


def set_setting(text: str, name: str, value: str, *, comment: str = "") -> str:
    """Return the text with a setting such as `charon.plugins.ha.local` set.

    Args:
        comment: written above the setting if the setting is new.
    """
    path = tuple(name.split("."))
    written = f'"{value}"' if re.search(r"[#{}]", value) else value
    sections: list[str] = []
    old: re.Match[str] | None = None
    depth, at = 0, len(text)
    for token in _TOKEN.finditer(text):
        if token["section"]:
            sections.append(token["section"])
        elif token["key"] and (*sections, token["key"]) == path:
            old = token
        elif token["end"] and sections:
            if tuple(sections) == path[:-1][: len(sections)] and len(sections) >= depth:
                depth, at = len(sections), token.start()
            sections.pop()
    if old is not None:
        return text[: old.start("value")] + written + text[old.end("value") :]
    lines = [*(f"# {line}" for line in comment.splitlines()), f"{path[-1]} = {written}"]
    for section in reversed(path[depth:-1]):
        lines = [f"{section} {{", *(_INDENT + line for line in lines), "}"]
    before = text[:at].rstrip(" \t")
    before += "\n" if before and not before.endswith("\n") else ""
    added = "".join(f"{_INDENT * depth}{line}\n" for line in lines)
    return before + added + _INDENT * (depth - 1) + text[at:]


def remove_section(text: str, path: tuple[str, ...], *, comment: str) -> str:
    """Return the text with a one-line comment in the place of a section such as `pools.staff`."""
    opened: list[re.Match[str]] = []
    kept, at = "", 0
    for token in _TOKEN.finditer(text):
        if token["section"]:
            opened.append(token)
        elif token["end"] and opened:
            if len(opened) == len(path) and tuple(each["section"] for each in opened) == path:
                kept += f"{text[at : opened[-1].start()]}# {comment}\n"
                at = token.end() + text.startswith("\n", token.end())
            opened.pop()
    return kept + text[at:]
