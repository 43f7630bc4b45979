#!/usr/bin/env python3
"""Prints the line coverage of each folder of the product. usage: coverage_by_folder.py BUILD, a directory built with --coverage."""
import collections
import glob
import json
import os
import subprocess
import sys


def executed_lines(build: str) -> dict[tuple[str, int], bool]:
    """A line can be part of several objects, because headers have code and some tests include a source file."""
    notes = glob.glob(build + "/**/*.gcno", recursive=True)
    gcov = subprocess.run(["gcov", "--json-format", "--stdout", *notes], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
    lines: dict[tuple[str, int], bool] = collections.defaultdict(bool)
    for document in gcov.stdout.splitlines():
        for file in json.loads(document)["files"]:
            path = os.path.normpath(file["file"])
            if not path.startswith(("/", "tests/")):
                for line in file["lines"]:
                    lines[path, line["line_number"]] |= line["count"] > 0
    return lines


def main() -> int:
    total: collections.Counter[str] = collections.Counter()
    covered: collections.Counter[str] = collections.Counter()
    for (path, _), executed in executed_lines(sys.argv[1]).items():
        for folder in (os.path.dirname(path), "total"):
            total[folder] += 1
            covered[folder] += executed
    if not covered["total"]:
        print(f"gcov found no executed line below {sys.argv[1]}", file=sys.stderr)
        return 1
    print(f"{'folder':32}{'lines':>8}{'covered':>9}")
    for folder in sorted(total, key=lambda name: (name == "total", name)):
        print(f"{folder:32}{total[folder]:8}{covered[folder] / total[folder]:9.1%}")
    print("A killed process loses some of its counters, so the true coverage is higher.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
