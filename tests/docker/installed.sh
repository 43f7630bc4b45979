#!/usr/bin/env bash
# Prints a tar archive of a small system: the shell's tools, PostgreSQL and etcd as they are installed here, with the libraries that they
# load. FILE...: programs that are put into it later, whose libraries are needed too.
set -eu -o pipefail
version=$(ls /usr/lib/postgresql | sort -n | tail -n 1)
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT

# Where /bin is a link, names below it are those below /usr/bin.
below_usr() {
	if [ -L /bin ]; then sed -E 's,^/(s?bin|lib(32|64|x32)?)/,/usr/\1/,'; else cat; fi
}
programs() {
	dpkg -L bash coreutils dash grep sed passwd "postgresql-$version" "postgresql-client-$version" etcd-server | grep -E '/s?bin/[^/]+$'
	ls "/usr/lib/postgresql/$version"/lib/{libpqwalreceiver,plpgsql,dict_snowball}.so
}
libraries() {
	# It fails for the scripts among them.
	programs | cat - <(printf '%s\n' "$@") | { xargs ldd 2>/dev/null || true; } | grep -oE '/[^ ]+ \(0x' | sed 's/ (0x//' | sort -u
}
{
	programs
	libraries "$@"
	# Without the compiler for queries: it is as large as all the rest.
	dpkg -L "postgresql-$version" "postgresql-client-$version" passwd base-files libc-bin tzdata | grep -vE '/(doc|man|info|locale/[a-z_]+/LC_MESSAGES|bitcode)/|llvm'
} | below_usr | sort -u | while read -r f; do if [ -f "$f" ]; then echo "${f#/}"; fi; done | tar -C / -chf - -T - | tar -C "$root" -xf -
if [ -L /bin ]; then
	for d in bin sbin lib lib64; do ln -s "usr/$d" "$root/$d"; done
fi
mkdir -p "$root"/{dev,etc,proc,run,sys,tmp,var/lib}
ln -s ../run "$root/var/run"
chmod 1777 "$root/tmp"
cp /usr/share/base-passwd/passwd.master "$root/etc/passwd"
cp /usr/share/base-passwd/group.master "$root/etc/group"
printf 'passwd: files\ngroup: files\nhosts: files dns\n' >"$root/etc/nsswitch.conf"
# A compiler outside /usr has its own sanitizers, which the loader finds only through its cache.
libraries "$@" | xargs dirname | below_usr | sort -u >"$root/etc/ld.so.conf"
ldconfig -r "$root"
tar -C "$root" -c .
