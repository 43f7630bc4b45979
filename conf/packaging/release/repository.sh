#!/usr/bin/env bash
# Part of make release: writes the indexes, signatures and checksums for the packages in DIR/pool/SUITE.
# usage: repository.sh DIR FINGERPRINT ARCHITECTURES
set -euo pipefail
[ -z "${GNUPGHOME:-}" ] || GNUPGHOME=$(realpath "$GNUPGHOME")
cd "$1"
key=$2 architectures=$3
sign() { gpg --local-user "$key" --digest-algo SHA512 --armor "$@"; }

for pool in pool/*; do
	suite=${pool#pool/}
	for architecture in $architectures; do
		index=dists/$suite/main/binary-$architecture/Packages
		mkdir -p "${index%/*}"
		apt-ftparchive --arch "$architecture" packages "$pool" >"$index"
		gzip -9nk "$index"
	done
	fields=(Origin=pgregent Label=pgregent "Suite=$suite" "Codename=$suite" Components=main "Architectures=$architectures")
	# Inside of its directory, the unfinished file would list itself.
	apt-ftparchive "${fields[@]/#/-oAPT::FTPArchive::Release::}" release "dists/$suite" >Release
	sign --clearsign <Release >"dists/$suite/InRelease"
	sign --detach-sign <Release >"dists/$suite/Release.gpg"
	mv Release "dists/$suite/"
done
gpg --armor --export-options export-minimal --export "$key" >pgregent.asc
find dists pool pgregent.asc -type f -print0 | LC_ALL=C sort -z | xargs -0 sha256sum >SHA256SUMS
sign --detach-sign <SHA256SUMS >SHA256SUMS.asc
