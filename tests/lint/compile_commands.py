#!/usr/bin/python3 -B
"""Prints a compilation database. The arguments are the compiler and its flags, which all files share."""
import json
import os
import subprocess
import sys


def main(compiler: list[str]) -> None:
    # The server module needs PostgreSQL's headers and flags.
    sources = subprocess.check_output(["tests/run/source-files.sh", "*.c"], text=True).split()
    files = [f for f in sources if not f.startswith("worker/programs/module/")]
    json.dump([{"directory": os.getcwd(), "file": f, "arguments": [*compiler, "-c", f]} for f in files], sys.stdout, indent=1)


if __name__ == "__main__":
    main(sys.argv[1:])
