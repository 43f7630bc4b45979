#!/bin/sh
# Copies what the packages are built from into a new directory. usage, at the top of the source: conf/packaging/source-tree.sh DIR
set -eu
mkdir -p "$1/docker"
cp -a CHANGELOG.md CONTRIBUTING.md LICENSE Makefile README.md api common conf ctl docs supervisor worker "$1/"
cp -a docker/kubernetes "$1/docker/" # examples
