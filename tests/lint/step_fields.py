#!/usr/bin/python3
"""Part of make deps: the worker and its step programs name a step or a field by its declaration (common/model/step_fields.h). A misspelt
string would compile, and read as absent. The exit status is the number of violations."""
import re
import subprocess
import sys

PROGRAMS = ["worker/programs/backup/*.c", "worker/programs/pg_upgrade/*.c", "worker/programs/step/*.c"]
WORKER = ["worker/server/backup/*.c", "worker/server/cluster_ops/*.c", "worker/server/step_program.c"]
AFTER_FIRST = r"\(\s*[^,()]+,\s*"
DECLARE = "use a declared name, not a string"
# Each row has the files, the pattern, the advice, and an example that shows that the pattern still matches.
RULES = [
    (PROGRAMS, rf'\b((request|option)_(value|text|number|flag)|respond_with|repo_open|repo_name|passphrase_choose){AFTER_FIRST}"', DECLARE,
     'option_number(r->j,\n"span")'),
    (PROGRAMS, r'\b(j->|job\.)(request|response),\s*"', DECLARE, 'json_path(k->j->request, "leads")'),
    (PROGRAMS, rf"\brequest_(value|text|number|flag){AFTER_FIRST}\w+_OPTION_", "read an option with option_*()",
     "request_text(j, MOVE_OPTION_TO)"),
    (PROGRAMS, rf"\boption_(value|text|number|flag){AFTER_FIRST}\w+_(REQUEST|FIELD)_", "option_*() reads only options",
     "option_flag(j, BACKUP_REQUEST_PRIMARY)"),
    (WORKER, r'\bjson_(path\w*|object_get)\(\s*[\w>.-]*\b(doc|result|response),\s*"', DECLARE, 'json_path_str(run->result, "error")'),
    (WORKER, r'\bjson_object_set\w*\(\s*(request|options|result),\s*"', DECLARE, 'json_object_set_new(request, "place", place)'),
    (WORKER, r'\boptions =\s*json_pack\(\s*"[^"]*",[^;]*"', DECLARE, 'options = json_pack("{s:I,s:I}", EXPIRE_OPTION_COUNT, n, "span", s);'),
    (["worker/*.c"], rf'\b(backup_job\w*|backup_command|pgu_command){AFTER_FIRST}"', DECLARE, 'backup_job(srv, "expire", NULL)'),
]


def main() -> int:
    found = []
    for globs, pattern, advice, example in RULES:
        paths = subprocess.check_output(["tests/run/source-files.sh", *globs], text=True).split()
        if not paths or not re.search(pattern, example):
            found.append(f"{sys.argv[0]}: the rule for {example} has no files, or misses that example")
        for path in paths:
            with open(path, encoding="utf-8") as f:
                text = f.read()
            lines = [text.count("\n", 0, match.end()) + 1 for match in re.finditer(pattern, text)]
            found += [f"{path}:{line}: {advice}: see common/model/step_fields.h" for line in lines]
    print("".join(line + "\n" for line in found), end="")
    return min(len(found), 100)


sys.exit(main())
