# A tag such as v1.2.3 becomes a draft release with the apt repository, the RPMs, the images and the source.
# The environment "release" needs the secret SIGNING_KEY (an armored secret key without a passphrase) and the variable SIGNING_KEY_ID.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  version:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v4
      - run: |
          version=$(sed -n 's/^VERSION *:= *//p' Makefile)
          [ "$GITHUB_REF_NAME" = "v$version" ] || { echo "the tag is $GITHUB_REF_NAME, but the Makefile has version $version"; exit 1; }

  test:
    needs: version
    uses: ./.github/workflows/make.yml
    with:
      target: release-test
      minutes: 120

  rpm:
    needs: version
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 40
    container: almalinux:9
    steps:
      - run: |
          dnf install -y dnf-plugins-core rpm-build gcc make gawk systemd-rpm-macros git-core
          dnf config-manager --set-enabled crb
          dnf install -y 'pkgconfig('{gnutls,jansson,libcap,libcares,libcurl,libmicrohttpd,libpq,nettle,yaml-0.1}')'
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: |
          git config --system --add safe.directory "$PWD"
          make rpm
          dnf install -y build/rpm/pgregent-[0-9]*."$(uname -m)".rpm
          pgregent --version
          # Both machines build these two, under the same names.
          [ "$(uname -m)" = x86_64 ] || rm build/rpm/*.noarch.rpm build/rpm/*.src.rpm
      - uses: actions/upload-artifact@v4
        with:
          name: part-rpm-${{ matrix.runner }}
          path: build/rpm/*.rpm
          if-no-files-found: error

  image:
    needs: version
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: |
          version=${GITHUB_REF_NAME#v}
          docker build -f docker/Dockerfile --build-arg PACKAGES=pgbackrest -t "pgregent:$version" .
          docker run --rm "pgregent:$version" --version
          docker save "pgregent:$version" | gzip >"pgregent-$version-image-$(dpkg --print-architecture).tar.gz"
      - uses: actions/upload-artifact@v4
        with:
          name: part-image-${{ matrix.runner }}
          path: pgregent-*-image-*.tar.gz
          if-no-files-found: error

  repository:
    needs: [test, rpm, image]
    runs-on: ubuntu-latest
    timeout-minutes: 90
    environment: release
    container:
      image: debian:12
      # The builds run in namespaces with mounts of their own.
      options: --privileged --init
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends git make ca-certificates gnupg
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          pattern: part-*
          merge-multiple: true
          path: build/assets
      - env:
          SIGNING_KEY: ${{ secrets.SIGNING_KEY }}
        run: gpg --batch --import <<<"${SIGNING_KEY:?this secret is not set}"
      - env:
          KEY: ${{ vars.SIGNING_KEY_ID }}
        run: |
          git config --system --add safe.directory "$PWD"
          make dist release
          cd build/assets
          cp ../pgregent-*.tar.gz ../repository/pgregent.asc .
          tar -C .. -czf "pgregent-${GITHUB_REF_NAME#v}-apt.tar.gz" repository
          sha256sum pgregent* >SHA256SUMS
          gpg --batch --local-user "$KEY" --armor --detach-sign SHA256SUMS
      - uses: actions/upload-artifact@v4
        with:
          name: assets
          path: build/assets

  draft:
    needs: repository
    runs-on: ubuntu-latest
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: assets
      - env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "pgregent ${GITHUB_REF_NAME#v}" --notes "See CHANGELOG.md." ./*
