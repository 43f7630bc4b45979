#!/usr/bin/env bash
# make lint: formatter, banned calls and static analysis for C; shellcheck; flake8; links in Markdown.
set -u
cd "$(dirname "$0")/../.." || exit 1
. tests/run/totals.sh
bad=0
need() { # program, package
	command -v "$1" >/dev/null && return
	echo "lint: $1 is not installed (apt-get install $2)" >&2
	bad=$((bad + 1))
	false
}
mapfile -t files < <(tests/run/source-files.sh '*.c' '*.h')
# Each release of the formatter breaks some lines differently: the one of Debian 12 decides.
if need clang-format clang-format; then
	if clang-format --version | grep -q 'version 14\.'; then
		unformatted=$(printf '%s\n' "${files[@]}" | xargs -P "$(nproc)" -n 40 clang-format --dry-run --Werror 2>&1 | sed -n 's/^\([^ :]*\):.*/\1/p' | sort -u)
		for f in $unformatted; do
			echo "format: $f"
			bad=$((bad + 1))
		done
	else
		echo "lint: the format is not checked: it needs clang-format 14, and here is $(clang-format --version)"
		report "skip 1 format of C files: clang-format is not version 14"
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
if need cppcheck cppcheck; then
	mapfile -t sources < <(tests/run/source-files.sh '*.c')
	mkdir -p build/cppcheck
	cppcheck --quiet -j "$(nproc)" --cppcheck-build-dir=build/cppcheck --error-exitcode=1 --inline-suppr --std=c11 --enable=warning,portability \
		--suppress=missingIncludeSystem --suppress=uninitMemberVar -I. -D_GNU_SOURCE \
		'-Djson_object_foreach(o,k,v)=for ((k) = json_object_iter_key(o); (v) = (k);)' "${sources[@]}" || bad=$((bad + 1))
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
[ $bad -eq 0 ] && echo "lint: clean"
report "$((bad == 0)) $bad"
[ $bad -eq 0 ]
