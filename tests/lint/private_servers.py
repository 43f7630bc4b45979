#!/usr/bin/python3
"""A function that gives a program a data directory starts a server, unless it is listed here. Each of those must take the settings of
common/model/private_server.h. The exit status is the number of violations."""
import re
import subprocess
import sys

NAMES_DATA = re.compile(r'"(-D|--pgdata(=%s)?|--single|--(old|new)-datadir)"|\b(render|argv)_postmaster\(')
TAKES_SETTINGS = re.compile(r"\bprivate_server_(settings|options)\(")
STARTS_NO_SERVER = re.compile(r'"-C"|"pg_ctl", "stop"|pg_ctl, "(stop|status)"|\{ "initdb",')
FUNCTION = re.compile(r"^\w[^\n;{}=]*?\b(\w+)\([^;{}]*\)\n\{\n(.*?)^\}", re.M | re.S)
EXCEPTIONS = {
    "common/config/access/rules_trial.c": {"run_postmaster": "an empty directory, in which the start fails"},
    "worker/postgres/operations/argv.c": {"argv_postmaster": "the member's own server", "argv_initdb": "no data yet",
                                          "argv_basebackup": "no server", "argv_rewind": "argv_single() has recovered the data"},
    "worker/postgres/config/render.c": {"render_postmaster": "the member's own server"},
    "worker/postgres/operations/lifecycle/control.c": {"order_start": "the member's own server"},
}


def violations(path: str) -> list[str]:
    with open(path) as f:
        functions = FUNCTION.findall(f.read())
    return [f"{path}: {name}() starts PostgreSQL without the settings of common/model/private_server.h" for name, body in functions
            if NAMES_DATA.search(body) and not (TAKES_SETTINGS.search(body) or STARTS_NO_SERVER.search(body) or name in EXCEPTIONS.get(path, {}))]


def main() -> int:
    paths = subprocess.check_output(["tests/run/source-files.sh", "api/*.c", "common/*.c", "ctl/*.c", "supervisor/*.c", "worker/*.c"], text=True)
    found = [line for path in paths.split() for line in violations(path)]
    print("".join(line + "\n" for line in found), end="")
    return len(found)


sys.exit(main())
