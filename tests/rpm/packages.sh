#!/usr/bin/env bash
# shellcheck disable=SC2154 # tests/deb/run.sh sets them
# Sourced by tests/deb/run.sh, which has built the Debian packages: the same tests for the RPM packages.

rpm_build() { # variables for make
	need "rpm and rpmlint cannot be installed" tests/deps-install.sh rpm rpmlint
	need "make rpm fails" make --no-print-directory SAN=0 "$@" rpm
	cp build/rpm/pgregent-[0-9]*."$(rpm --eval '%{_arch}')".rpm "$dir/debs/first.rpm"
	cp build/rpm/pgregent-patroni-*.rpm "$dir/debs/names.rpm"
}

# Both print "MODE PATH LINK" for each file. The directories of units and of zsh differ, and so do each format's own documents.
# Debian installs CHANGELOG.md as changelog.gz.
deb_files() {
	dpkg-deb -c "$1" | awk '$1 !~ /^d/ { print $1, substr($6, 2), $8 }' |
		sed 's, /lib/systemd/, /usr/lib/systemd/,; s,/zsh/vendor-completions/,/zsh/site-functions/,' |
		grep -vE ' /usr/share/(lintian/|doc/[^/]*/(copyright|changelog.gz) $)' | sort
}
rpm_files() { rpm -qp --qf '[%{FILEMODES:perms} %{FILENAMES} %{FILELINKTOS}\n]' "$1" | grep -vE '^d| /usr/share/licenses/|/CHANGELOG.md ' | sort; }
same_files() { # name of the files in $dir/debs, a file that must be among them
	diff <(deb_files "$dir/debs/$1.deb") <(rpm_files "$dir/debs/$1.rpm") && rpm_files "$dir/debs/$1.rpm" | grep -q " $2 "
}
rpm_has() { rpm -qp "$2" "$dir/debs/$1.rpm" | grep -E "$3"; } # name of the file, option, regular expression
rpm_is_clean() {
	local text
	text=$(rpmlint -c conf/packaging/rpm/rpmlint.toml build/rpm/*.rpm 2>&1)
	echo "$text"
	grep -q ' 3 packages .* 0 errors, 0 warnings' <<<"$text"
}

rpm_inspect() {
	check "pgregent has other files as RPM" same_files first /usr/lib/pgregent/pgregent-worker
	check "pgregent-patroni has other files as RPM" same_files names /usr/share/man/man8/patroni.8.gz
	check "the configuration files differ" diff <(dpkg-deb -I "$dir/debs/first.deb" conffiles) <(rpm -qpc "$dir/debs/first.rpm")
	check "the RPM does not need its libraries" rpm_has first --requires '^libpq\.so\.5'
	check "the RPM needs ZooKeeper's client" eval '! rpm_has first --requires zookeeper'
	check "pgregent-patroni does not conflict with patroni" rpm_has names --conflicts '^patroni$'
	check "pgregent-patroni does not provide patroni" rpm_has names --provides '^patroni = '
	check "an upgrade of the system would replace patroni" eval '! rpm_has names --obsoletes .'
	check "rpmlint finds something" rpm_is_clean
}

# The files of the first package with the scripts of the real spec, as a later release. The agent of "broken" does not start.
rpm_repack() { # release, name of the file
	local top=$dir/repack change=true
	[ "$2" != broken ] || change="cp /bin/true %{buildroot}/usr/bin/pgregent"
	rm -rf "$top" && mkdir -p "$top/BUILD" && cp LICENSE "$top/BUILD" || return 1
	awk -v release="$1" -v unpack="rpm2cpio $dir/debs/first.rpm | cpio -idD %{buildroot}; rpm2cpio $dir/debs/names.rpm | cpio -idD %{buildroot}" \
		-v change="$change" '/^%prep/ { print "%install\n" unpack "; rm -r %{buildroot}/usr/share/licenses\n" change; skip = 1 } /^%post$/ { skip = 0 }
		/^Release:/ { $2 = release } !skip' build/rpm/pgregent.spec >"$top/spec"
	rpmbuild -bb --nodeps --define "_topdir $top" --define 'without_debug 1' --define '_binary_payload w0.gzdio' "$top/spec" &&
		cp "$top"/RPMS/*/pgregent-[0-9]*.rpm "$dir/debs/$2.rpm"
}

# The system is Debian, with PostgreSQL's programs and data where its RPM packages have them.
rpm_life() {
	local version
	need "cpio cannot be installed" tests/deps-install.sh cpio
	for version in "2 newer" "3 broken" "4 mended"; do
		# shellcheck disable=SC2086
		need "the RPM cannot be changed" rpm_repack $version
	done
	cp tests/rpm/systemctl.sh "$dir/debs"
	need "no copy of the clean system can be made" fresh
	need "PostgreSQL cannot be moved" alone sh -ec 'cd /usr/lib/postgresql; for major in *; do mkdir /usr/pgsql-$major
		cp -a $major/bin /usr/pgsql-$major; ln -s $PWD/$major/lib /usr/pgsql-$major; rm $major/bin/postgres $major/bin/initdb; done
		install -d -m 700 -o postgres /var/lib/pgsql'
	check "the scripts call systemctl otherwise" diff tests/rpm/systemctl.expected <(alone sh /debs/systemctl.sh 2>&1)
	need "the RPM cannot be installed" alone rpm -i --nodeps /debs/first.rpm
	part "life of the RPM" alone bash /debs/life.sh rpm
}
