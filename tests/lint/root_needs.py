#!/usr/bin/python3
"""make deps: commands use root's rights only as common/core/root_needs.def lists it. The exit status is the number of violations."""
import re
import subprocess
import sys
from pathlib import Path

TABLE = "common/core/root_needs.def"
OWN = {"common/core/root.c", "common/core/root_paths.c"}
# The supervisor and the dead-man, which keep root's rights for fencing, read /proc as the agent's user there.
CHANGES_IDS = {"common/core/root.c", "common/core/killtree.c"}
# The programs that pgregent executes for root, and the call with which each main() leaves root.
ENTRIES = {"ctl/main.c": "agent_user_enter", "worker/main.c": "agent_user_enter", "worker/programs/setup/main.c": "agent_user_enter",
           "worker/programs/etcd/main.c": "leave_root"}


def code_of(path: str) -> str:
    return re.sub(r"/\*.*?\*/", "", Path(path).read_text(), flags=re.S)


def listed_uses() -> set[tuple[str, str]]:
    rows = re.findall(r'NEED\((\w+),((?:\s*"[^"]*")+),\s*"[^"]+"', code_of(TABLE))
    return {(need, path) for need, paths in rows for path in paths.replace('"', " ").split()}


def faults_of(path: str, code: str) -> list[str]:
    faults = []
    if path not in CHANGES_IDS and re.search(r"\b(set(e|re|res|fs)?[ug]id|setgroups|initgroups|capset)\(", code):
        faults.append("changes its IDs without common/core/root.h")
    if path not in OWN and re.search(r"\broot_switch\(", code):
        faults.append("takes root's rights without a need")
    if path not in OWN and re.search(r"\broot_for(_path|_new_file)?\((?!\s*ROOT_)", code):
        faults.append("does not name its need in the call")
    if path not in OWN | {"common/config/agent_user.c"} and re.search(r"\broot_trust_names\((?!false\))|\broot_act_as\(", code):
        faults.append("chooses the user, or trusts a configuration, without common/config/agent_user.h")
    if path in ENTRIES and ENTRIES[path] + "(" not in code[code.index("int main("):]:
        faults.append(f"does not call {ENTRIES[path]}() in main()")
    return [f"{path} {fault}" for fault in faults]


def main() -> int:
    paths = subprocess.run(["tests/run/source-files.sh", "api/*.c", "common/*.c", "ctl/*.c", "worker/*.c"], capture_output=True, text=True,
                           check=True).stdout.split()
    codes = {path: code_of(path) for path in paths}
    used = {(need, path) for path, code in codes.items() for need in re.findall(r"\broot_for\w*\(\s*(ROOT_\w+)", code)}
    faults = [fault for path, code in codes.items() for fault in faults_of(path, code)]
    faults += [f"{path} uses {need}, which {TABLE} does not allow there" for need, path in sorted(used - listed_uses())]
    faults += [f"{TABLE} lists {path} for {need}, which it does not use" for need, path in sorted(listed_uses() - used)]
    for fault in faults:
        print(fault)
    return len(faults)


if __name__ == "__main__":
    sys.exit(main())
