"""Reads the tables of docs/reference/beyond-tables.md. A cell that is not in the page's grammar is an error."""
import dataclasses
import re

from basics.util import ROOT

PAGE = ROOT + "/docs/reference/beyond-tables.md"
WHOLE, REFUSED = "whole", "refused"


@dataclasses.dataclass(frozen=True)
class Result:
    """`outcomes` has WHOLE or the names of conditions; with several, the moment of a failure decides between them.
    After a refusal they are what --allow-slot-loss leads to, and there are none if the object has to be removed."""
    refused: bool
    outcomes: tuple[str, ...]


@dataclasses.dataclass(frozen=True)
class Cell:
    usual: Result
    before_17: Result

    def on(self, major: int) -> Result:
        return self.before_17 if major < 17 else self.usual


def plain(text: str) -> str:
    return re.sub(r"\[(.*?)\]\(.*?\)", r"\1", text).replace("`", "").strip()


def result_in(text: str) -> Result:
    if text == REFUSED:
        return Result(True, ())
    words = text.removeprefix(REFUSED + ", then ").split(" or ")
    for word in words:
        if word != WHOLE and not re.fullmatch(r"`[a-z_]+`", word):
            raise ValueError(f"{word!r} is no result: write {WHOLE}, {REFUSED} or a condition in backticks")
    return Result(text.startswith(REFUSED), tuple(word.strip("`") for word in words))


def cell_in(text: str) -> Cell:
    usual, _, older = text.strip().partition("; before 17: ")
    return Cell(result_in(usual), result_in(older or usual))


def grid_in(text: str) -> dict[str, dict[str, Cell]]:
    """The cells by column and row. An object of the page's list that has no row in a table is whole there."""
    grid = {}
    objects = [plain(name) for line in re.findall(r"(?m)^> (.*)", text) for name in line.rstrip(",").split(",")]
    for table in re.findall(r"(?m)(?:^\|.*\n)+", text):
        heading, _, *lines = [line.strip("|").split("|") for line in table.splitlines()]
        for number, column in enumerate(map(plain, heading[1:]), 1):
            cells = {plain(line[0]): cell_in(line[number]) for line in lines}
            if column in grid or len(cells) != len(lines) or any(len(line) != len(heading) for line in lines):
                raise ValueError(f"the table with the column {column!r} repeats a row or a column, or has a row of another length")
            grid[column] = dict.fromkeys(objects, cell_in(WHOLE)) | cells
    return grid


def read_grid() -> dict[str, dict[str, Cell]]:
    with open(PAGE) as f:
        return grid_in(f.read())
