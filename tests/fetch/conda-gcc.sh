#!/usr/bin/env bash
# usage: tests/fetch/conda-gcc.sh DIR: GCC 16, which no stable Debian has, from conda-forge as DIR/bin/cc and DIR/bin/gcc.
# They use the headers and libraries of this system. Put DIR/bin first in PATH.
set -eu
dir=$(realpath -m "${1:?usage: $0 DIR}")
command -v micromamba >/dev/null || { echo "micromamba is not installed, which unpacks packages of conda-forge" >&2 && exit 1; }
machine=$(uname -m)
micromamba create --yes --quiet --prefix "$dir/env" --override-channels --channel conda-forge "gcc_impl_linux-${machine#x86_}=16"
mkdir -p "$dir/bin"
cat >"$dir/bin/gcc" <<END
#!/bin/sh
exec "$dir/env/bin/$machine-conda-linux-gnu-gcc" --sysroot=/ -idirafter /usr/include/$machine-linux-gnu -B/usr/lib/$machine-linux-gnu \\
	-Wl,-rpath-link,/usr/lib/$machine-linux-gnu "\$@"
END
ln -sf gcc "$dir/bin/cc"
# Tests give up root, and their programs load the sanitizers from here.
chmod a+x "$dir/bin/gcc"
chmod -R a+rX "$dir"
"$dir/bin/gcc" -dumpversion | grep -q '^16'
