#!/usr/bin/env python3
"""Part of make deps: whoever finds a name like X45 in a comment, or behind `rule=` in a log, can look it up in docs/reference/rules.md, and
no comment points to a page that is not in docs/. Comments of C, shell and Python are looked at, in the directories given."""
import io
import os
import re
import subprocess
import sys
import tokenize

PAGE = "docs/reference/rules.md"
# Names of other things that look like rules.
OTHERS = {"EC2", "MD5", "RC2", "RC4", "C11", "C23", "X509", "RS256", "ES256", "UTF8", "E402", "F401", "F811", "W503", "B64", "I64", "O2"}
LABEL = re.compile(r"\b(?:[A-Z]{1,2}\d{1,3}[a-z]?|[A-Z]-[A-Z]|I-[ab])\b")
RULE = re.compile(r"\brule=([A-Z0-9][\w.-]*\w|[A-Z])")
# Papers that are not in the project: a name and a number of theirs, or the name alone.
PAPER = re.compile(r"\b(?:ha|dcs|ctl|rest|rest-api|api|config|configuration|clients|style|section) \d+(?:\.\d+)*\b(?! ?[a-z]*bytes)"
                   r"|\bDESIGN\b|\bGOALS\b|\bstyle: |(?<!docs/)\breference/|\bthe contract's|\bof the contract\b|(?<!ake )(?<!akes )\bthe reference\b"
                   r"|\b\d\.\d+ R\b")
NUMBER = re.compile(r"\((\d{1,2}\.\d{1,2})(?:, \d{1,2}\.\d{1,2})*\)")
MARKDOWN = re.compile(r"\b([\w/.-]+\.md)\b")
C_TOKEN = re.compile(r'"(?:\\.|[^"\\\n])*"|\'(?:\\.|[^\'\\\n])*\'|/\*.*?\*/|//[^\n]*', re.S)


def comments_of_c(text):
    for m in C_TOKEN.finditer(text):
        if m.group().startswith("/"):
            yield text.count("\n", 0, m.start()) + 1, re.sub(r"\s*\n\s*\*?\s*", " ", m.group())


def comments_of_python(text):
    fresh = True
    for t in tokenize.generate_tokens(io.StringIO(text).readline):
        if t.type == tokenize.COMMENT or (t.type == tokenize.STRING and fresh):
            yield t.start[0], " ".join(t.string.split())
        if t.type not in (tokenize.COMMENT, tokenize.NL):
            fresh = t.type in (tokenize.NEWLINE, tokenize.INDENT, tokenize.DEDENT)


def comments_of_shell(text):
    for number, line in enumerate(text.split("\n"), 1):
        m = re.search(r"(?:^|\s)#(?!!)(.*)", line)
        if m:
            yield number, m.group(1)


def comments(path, text):
    if path.endswith((".c", ".h")):
        return comments_of_c(text)
    if path.endswith(".py"):
        return comments_of_python(text)
    return comments_of_shell(text)


def unknown(path, text, names):
    for number, comment in comments(path, text):
        for word in LABEL.findall(comment):
            if word not in names and word not in OTHERS:
                yield number, f"{word} is not in {PAGE}"
        for m in PAPER.finditer(comment):
            yield number, f"'{m.group().strip()}' points out of the project"
        for m in NUMBER.finditer(comment):
            if m.group(1) not in names:
                yield number, f"{m.group()} is not in {PAGE}"
        for page in MARKDOWN.findall(comment):
            if not any(os.path.exists(os.path.join(d, page)) for d in (".", "docs", os.path.dirname(path))):
                yield number, f"there is no {page}"
    for m in RULE.finditer(text):
        if m.group(1) not in names:
            yield text.count("\n", 0, m.start()) + 1, f"rule={m.group(1)} is not in {PAGE}"


def main():
    with open(PAGE, encoding="utf-8") as f:
        names = set(re.findall(r"^\| \*+([^* ]+)\*+ ", f.read(), re.M))
    files = subprocess.check_output(["tests/run/source-files.sh", *(folder + "/*" for folder in sys.argv[1:])], text=True).split("\n")
    bad = 0
    for path in files:
        if not path.endswith((".c", ".h", ".sh", ".py")):
            continue
        with open(path, encoding="utf-8") as f:
            text = f.read()
        for number, what in unknown(path, text, names):
            print(f"{path}:{number}: {what}")
            bad += 1
    return min(bad, 100)


if __name__ == "__main__":
    sys.exit(main())
