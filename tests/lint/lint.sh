#!/usr/bin/env bash
# make lint: formatter, banned calls and static analysis for C; shellcheck; flake8; links in Markdown.
set -u
cd "$(dirname "$0")/../.." || exit 1
. tests/run/totals.sh
bad=0 skipped=0
need() { # program, package
	command -v "$1" >/dev/null && return
	echo "lint: $1 is not installed (apt-get install $2)" >&2
	bad=$((bad + 1))
	false
}
skip() { # what, reason
	echo "lint: skipped the $1: $2"
	report "skip 1 $1: $2"
	skipped=$((skipped + 1))
}
mapfile -t files < <(tests/run/source-files.sh '*.c' '*.h')
if [ ${#files[@]} -eq 0 ]; then
	echo "lint: tests/run/source-files.sh finds no source, so nothing can be checked" >&2
	exit 1
fi
# Each release of the formatter breaks some lines differently: the one of Debian 12 decides.
if need clang-format clang-format; then
	if clang-format --version | grep -q 'version 14\.'; then
		unformatted=$(printf '%s\n' "${files[@]}" | xargs -P "$(nproc)" -n 40 clang-format --dry-run --Werror 2>&1 | sed -n 's/^\([^ :]*\):.*/\1/p' | sort -u)
		for f in $unformatted; do
			echo "format: $f"
			bad=$((bad + 1))
		done
	else
		skip "format of C files" "it needs clang-format 14, and here is $(clang-format --version)"
	fi
fi
banned='\b(strcpy|strcat|sprintf|vsprintf|strtok|atoi|atol|alloca|system|popen|gets)[[:space:]]*\('
if grep -nE "$banned" "${files[@]}"; then
	echo "lint: banned call"
	bad=$((bad + 1))
fi
if ! tests/lint/function-length.awk "${files[@]}"; then
	echo "lint: functions over 60 lines that tests/lint/function-length.awk does not name"
	bad=$((bad + 1))
fi
# A semicolon would end a definition, and cppcheck would then pass over every file without a word.
analyse() {
	cppcheck --quiet --error-exitcode=1 --inline-suppr --std=c11 --enable=warning,portability --template=gcc \
		--suppress=missingIncludeSystem --suppress=uninitMemberVar --suppressions-list=tests/lint/cppcheck-suppressions.txt \
		-I. -D_GNU_SOURCE '-D_Noreturn=__attribute__((noreturn))' '-Dfail_msg(...)=abort()' \
		'-Djson_array_foreach(a,i,v)=while ((i) = json_array_size(a), ((v) = json_array_get(a, i)) != NULL)' \
		'-Djson_object_foreach_safe(o,n,k,v)=json_object_foreach(o,k,v)' \
		'-Djson_object_foreach(o,k,v)=while (((k) = json_object_iter_key(o)) && ((v) = json_object_iter_value(k)))' "$@"
}
# After one of these errors cppcheck gives up the file, so a suppression would hide all its faults.
gives_up='internalAstError|internalError|cppcheckError|syntaxError|preprocessorErrorDirective|unknownMacro'
if grep -HnE "^($gives_up)|cppcheck-suppress.*($gives_up)" tests/lint/cppcheck-suppressions.txt "${files[@]}"; then
	echo "lint: rewrite what cppcheck cannot parse, instead of suppressing the error"
	bad=$((bad + 1))
fi
# Each release of cppcheck has other false alarms, so here too the one of Debian 12 decides.
if need cppcheck cppcheck; then
	if [ "$(cppcheck --version)" = "Cppcheck 2.10" ]; then
		mapfile -t sources < <(tests/run/source-files.sh '*.c')
		mkdir -p build/cppcheck
		printf '#include "common/core/err.h"\nint f(void) { int a[2] = { 0 }; return a[2]; }\n' >build/cppcheck/faulty.c
		if ! analyse build/cppcheck/faulty.c 2>&1 | grep -q arrayIndexOutOfBounds; then
			echo "lint: cppcheck misses the fault in build/cppcheck/faulty.c, so its silence proves nothing"
			bad=$((bad + 1))
		fi
		analyse -j "$(nproc)" --cppcheck-build-dir=build/cppcheck "${sources[@]}" || bad=$((bad + 1))
	else
		skip "static analysis of C files" "it needs Cppcheck 2.10, and here is $(cppcheck --version)"
	fi
fi
if need shellcheck shellcheck; then
	mapfile -t scripts < <(tests/run/source-files.sh '*.sh' .ci/run)
	shellcheck --severity=warning "${scripts[@]}" || bad=$((bad + 1))
fi
if /usr/bin/python3 -m flake8 --version >/dev/null 2>&1 || need flake8 python3-flake8; then
	mapfile -t python < <(tests/run/source-files.sh '*.py')
	# F811: a fixture that a test takes has the name of the import that brings it.
	/usr/bin/python3 -m flake8 --max-line-length 150 --extend-ignore=F811,W503 "${python[@]}" || bad=$((bad + 1))
fi
tests/lint/links.py || bad=$((bad + 1))
if [ $bad -eq 0 ] && [ $skipped -eq 0 ]; then
	echo "lint: clean"
elif [ $bad -eq 0 ]; then
	echo "lint: no findings, but $skipped of its checks did not run"
fi
report "$((bad == 0)) $bad"
[ $bad -eq 0 ]
