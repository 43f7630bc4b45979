"""Reads the steps out of the pages of docs/guide, compares outputs with them, and writes outputs back. README.md describes the format."""
import dataclasses
import difflib
import pathlib
import re

from basics.util import ROOT

DOCS = pathlib.Path(ROOT, "docs")
# The page of the Helm chart has the prompt of the reader's own machine.
COMMAND = re.compile(r"(node[123]|all|app|other|\$)(?:#|(?<=\$)) (.*)")
NOTE = re.compile(r"<!-- (\w+): (.*) -->")
# What follows one of these prompts in an output was typed by the reader.
PROMPT = r"(?:^\w+[=(-][#>] |\[y/N\]: )"
OMITTED = "..."
TIME = r"\d{4}-\d\d-\d\d[ T]\d\d:\d\d(?::\d\d(?:[.,]\d+)?)?(?: UTC|Z|[+-]\d\d(?::?\d\d)?)?"
# An earlier kind takes precedence.
KINDS = {
    "time": TIME + r"|\b\d\d:\d\d:\d\d\b",
    "backup": r"\b\d{8}-\d{6}F(?:_\d{8}-\d{6}[DI])?",
    "lsn": r"\b[0-9A-F]{1,8}/[0-9A-F]{6,8}\b|\b[0-9A-F]{24}\b",
    "system identifier": r"\b\d{19}\b",
    "size": r"\b\d+(?:\.\d+)? ?(?:bytes|[kMGT]?B)\b",
    "duration": r"\b\d+(?:\.\d+)? (?:ms|s|min)\b",
    "share": r"\b\d+%",
    "line numbers": r"@@ [-+, \d]+ @@",
    "pid": r"\[\d+\]",
    "minor version": r"(?<=\b1[5-9]\.)\d+(?: \(Debian [^)]*\))?",
}


@dataclasses.dataclass
class Step:
    """A step without a host is something that happens to the machines, or that is seen elsewhere than in a terminal."""
    host: str
    command: str
    source: list[str]
    shown: list[str] = dataclasses.field(default_factory=list)
    until: str = ""
    varies: str = ""
    exits: str = "0"
    presses: str = ""

    def typed(self) -> list[str]:
        return re.findall(PROMPT + "(.*)", "\n".join(self.shown), re.MULTILINE)

    def comparable(self, lines: list[str]) -> str:
        """Line breaks and the widths of columns depend on the values, so they do not count either."""
        text = " ".join(" ".join(lines).split())
        if self.varies:
            text = re.sub(self.varies, "<varies>", text)
        for kind, pattern in KINDS.items():
            text = re.sub(pattern, f"<{kind}>", text)
        return re.sub(r"--+", "--", text)

    def shows(self, printed: list[str]) -> bool:
        parts: list[list[str]] = [[]]
        for line in self.shown:
            if line.strip() == OMITTED:
                parts.append([])
            else:
                parts[-1].append(line)
        return re.fullmatch(".*".join(re.escape(self.comparable(part)) for part in parts), self.comparable(printed)) is not None

    def abridged(self, printed: list[str]) -> list[str]:
        """The printed lines without those that the page omits. Beside each omission, as many lines stay as the page has there."""
        old, new = ([self.comparable([line]) for line in lines] for lines in (self.shown, printed))
        kept = []
        for _, old_from, old_to, new_from, new_to in difflib.SequenceMatcher(None, old, new, autojunk=False).get_opcodes():
            were, are = old[old_from:old_to], printed[new_from:new_to]
            if OMITTED in were:
                before, after = were.index(OMITTED), were[::-1].index(OMITTED)
                are = are[:before] + [self.shown[old_from + before]] + are[max(before, len(are) - after):]
            kept += are
        return kept


def steps_of_block(lines: list[str]) -> list[Step]:
    steps: list[Step] = []
    for line in lines:
        last = steps[-1] if steps else None
        if last and (last.command.endswith("\\") or "<<END" in last.command and not last.command.endswith("\nEND")):
            last.command += "\n" + line
            last.source.append(line)
        elif found := COMMAND.fullmatch(line):
            steps.append(Step(found[1], found[2], [line]))
        else:
            assert last, f"a block must begin with a command and its machine, such as 'node1# ': {line}"
            last.shown.append(line)
    return steps


class Page:
    def __init__(self, path: pathlib.Path):
        self.path = path
        self.parts: list[str | Step] = []
        notes: dict[str, str] = {}
        lines = iter(path.read_text().splitlines())
        for line in lines:
            self.parts.append(line)
            assert not line.startswith(("    ", "~~~")) and "```" not in line[1:], f"{path.name}: this would not be run: {line}"
            if line.startswith("<!--"):
                note = NOTE.fullmatch(line)
                assert note and note[1] in ("until", "varies", "exits", "presses", "meanwhile", "seen"), f"{path.name}: unknown note {line}"
                if note[1] == "meanwhile":
                    self.parts.append(Step("", note[2], []))
                else:
                    notes[note[1]] = note[2]
            elif line.startswith("```"):
                block = list(iter(lines.__next__, "```"))
                steps = [Step("", notes.pop("seen"), [], block)] if "seen" in notes else steps_of_block(block)
                steps[-1] = dataclasses.replace(steps[-1], **notes)
                self.parts += [*steps, "```"]
                notes = {}
        assert not notes, f"{path.name}: no block follows {notes}"
        self.steps = [part for part in self.parts if isinstance(part, Step)]

    def text(self) -> str:
        return "".join(line + "\n" for part in self.parts for line in (part.source + part.shown if isinstance(part, Step) else [part]))


def guide() -> list[Page]:
    """The pages in the order of the manual's index."""
    names = re.findall(r"(?m)^(?:-|\d+\.) \[[^]]+\]\((guide/[^)#]+)\)", (DOCS / "README.md").read_text())
    assert sorted(DOCS / name for name in names) == sorted(DOCS.glob("guide/*.md")), "docs/README.md must list each page of the guide once"
    return [Page(DOCS / name) for name in names]
