#!/usr/bin/python3
"""Each part of struct ha_memory that names a subject is written only in that subject's folder. The exit status is the number of violations."""
import glob
import re
import sys

MEMORY = r"(?:s->)?m(?:emory)?->(\w+)"
WRITE = re.compile(rf"&{MEMORY}|\b(?:memcpy|memset|snprintf|\w+_copy)\({MEMORY}|\b{MEMORY}[][\w.]*\s*(?:=[^=]|[-+|&]=|\+\+|--)")


def owners() -> dict[str, str]:
    with open("common/model/ha_memory.h") as f:
        return dict(re.findall(r"struct ha_\w+ (\w+);\s*/\* of (\w+) \*/", f.read()))


def main() -> int:
    owner_of, bad = owners(), 0
    assert len(owner_of) > 10, "common/model/ha_memory.h names no subjects"
    for path in glob.glob("worker/ha/**/*.c", recursive=True):
        subject = path.split("/")[2]
        with open(path) as f:
            for number, line in enumerate(f, 1):
                for part in ("".join(groups) for groups in WRITE.findall(line) if not line.lstrip().startswith("const ")):
                    if owner_of.get(part, subject) != subject:
                        print(f"{path}:{number} writes memory.{part}, which belongs to worker/ha/{owner_of[part]}")
                        bad += 1
    return min(bad, 100)


if __name__ == "__main__":
    sys.exit(main())
