#!/usr/bin/env python3
"""Part of make deps: each deliberate mistake of make sim-mutations and make guard-mutations still finds the text that it changes."""
import sys


def of_simulator():
    with open("tests/sim/mutations.sh", encoding="utf-8") as f:
        rows = f.read().split("<<'ROWS'\n")[1].split("\nROWS\n")[0].split("\n")
    for row in rows:
        name, *parts = row.split(" | ")
        for path, text in zip(parts[::3], parts[1::3]):
            yield name, path.strip(), text.replace("@@NL@@", "\n")


def of_guard():
    name = path = ""
    old = []
    with open("tests/unit/guard/mutations.txt", encoding="utf-8") as f:
        for line in [*f.read().split("\n"), "== "]:
            if line.startswith("== "):
                if old:
                    yield name, path, "\n".join(old)
                name, old = line[3:], []
            elif line.startswith("in "):
                path = line[3:]
            elif line.startswith("-"):
                old.append(line[1:])


def main():
    bad = seen = 0
    for name, path, text in [*of_simulator(), *of_guard()]:
        seen += 1
        with open(path, encoding="utf-8") as f:
            if text not in f.read():
                print(f"mutation '{name}' finds no text in {path}")
                bad += 1
    if seen < 100:
        print(f"only {seen} mutations were found")
        bad += 1
    return min(bad, 100)


if __name__ == "__main__":
    sys.exit(main())
