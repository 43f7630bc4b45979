#!/usr/bin/python3
"""Who may write struct ha_memory. A part that names a subject is written only in that subject's folder. In the other parts, each field is
written by one subject at most, beside worker/ha/base and the files of the HA cycle. The exit status is the number of violations."""
import glob
import re
import sys
from collections.abc import Iterator

MEMORY = r"(?:s->)?m(?:emory)?->(\w+)(?:\.(\w+))?"
WRITE = re.compile(rf"&{MEMORY}|\b(?:memcpy|memset|snprintf|\w+_copy)\({MEMORY}|\b{MEMORY}[][\w.]*\s*(?:=(?!=)|[-+|&]=|\+\+|--)")
POINTER = re.compile(r"^\s*struct \w+ \*(\w+) = &(?:s->)?m->(\w+)")
SHARED = ("base", "decide.c", "cycle_end.c")


def owners() -> dict[str, str]:
    """The subject of each part, or an empty name."""
    with open("common/model/ha_memory.h") as f:
        parts = f.read().split("struct ha_memory {")[1]
    return dict(re.findall(r"struct ha_\w+ (\w+);(?:\s*/\* of (\w+) \*/)?", parts))


def writes(path: str) -> Iterator[tuple[int, str, str]]:
    """Yields line number, part and field. A write through a local pointer to a part counts too. The field is empty for a whole part."""
    pointers: dict[str, str] = {}
    with open(path) as f:
        for number, line in enumerate(f, 1):
            if line.startswith("}"):
                pointers = {}
            if pointer := POINTER.match(line):
                pointers[pointer[1]] = pointer[2]
            if pointer or line.lstrip().startswith("const "):
                continue
            text = line
            for name, part in pointers.items():
                text = re.sub(rf"(?<![>\w]){name}->", f"m->{part}.", text)
            for groups in WRITE.findall(text):
                yield number, "".join(groups[::2]), "".join(groups[1::2])


def main() -> int:
    owner_of, bad = owners(), 0
    assert len(owner_of) > 10, "common/model/ha_memory.h names no subjects"
    for path in sorted(glob.glob("worker/ha/**/*.c", recursive=True)):
        subject = path.split("/")[2]
        for number, part, field in writes(path):
            if owner_of.get(part):
                name, owner = part, owner_of[part]
            elif subject in SHARED or part not in owner_of:
                continue
            else:
                name = f"{part}.{field}".rstrip(".")
                owner = owner_of.setdefault(name, subject) if field else "base"
            if owner != subject:
                print(f"{path}:{number} writes memory.{name}, which worker/ha/{owner} writes; see worker/ha/base/transitions.c")
                bad += 1
    return min(bad, 100)


if __name__ == "__main__":
    sys.exit(main())
