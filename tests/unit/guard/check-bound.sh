#!/usr/bin/env bash
# Does the bound of the guard search hide anything? Each mutation of tests/unit/guard/mutations.txt is searched twice to the
# same depth, with the bound and with nothing left out: the set of different examples (their number and the sum of their
# fingerprints) must be the same, and the shortest one must have as many moves. Prints a table; fails at a difference.
# DEPTH (default 8) moves from the beginning, two fewer from the other starts. Optional argument: only mutations whose name contains it.
set -u
cd "$(dirname "$0")/../../.." || exit 1
top=$PWD only=${1:-} depth=${DEPTH:-8}
if ! [[ $depth =~ ^[0-9]+$ ]] || ((depth < 8)); then
	echo "DEPTH=$depth: 8 or more moves are allowed" >&2
	exit 2
fi
dir=$(mktemp -d) || exit 1
trap 'rm -rf "$dir"' EXIT
. tests/unit/guard/mutate.sh
search() { # $1: nothing left out
	GUARD_SEARCH_FULL=$1 GUARD_SEARCH_COUNT=1 timeout 600 "$dir/search" "$depth" 1 | grep -E 'examples, sum|the bound'
}
different=0 same=0 empty=0
for ((i = 0; ; i++)); do
	name=$(mutate $i) || break
	[[ -n $only && $name != *"$only"* ]] && continue
	fresh
	if ! mutate $i "$dir" >/dev/null || ! gcc $flags -DGUARD_UNCHECKED -o "$dir/search" tests/unit/guard/test_guard_search.c $core; then
		printf '%-46s does not apply or does not compile\n' "$name"
		different=$((different + 1))
		continue
	fi
	whole=$(search 1) bounded=$(search 0) verdict=same
	if [[ $whole != "$bounded" || -z $whole || $whole == *"the bound"* ]]; then
		verdict=DIFFERENT different=$((different + 1))
	elif [[ $whole == 0\ examples* ]]; then
		empty=$((empty + 1))
	else
		same=$((same + 1))
	fi
	printf '%-46s %-9s %s\n' "$name" "$verdict" "$(echo $whole)"
done
echo "guard-bound: $same with the same examples, $empty without any to $depth moves, $different different"
[ $different -eq 0 ] && [ $same -ge 8 ]
