# pgregent and PostgreSQL; docs/by-hand/container.md tells how it is configured.
#   docker build -f docker/Dockerfile -t pgregent .
# PG_MAJOR: a version that Debian has (15 in Debian 12), else it comes from the repository of the PostgreSQL project.
# PG_NEXT: a second, newer major version, for pgregentctl pg-upgrade.
# PACKAGES: further packages of Debian, pgbackrest for example. LOCALES: what a cluster can be made with, C.UTF-8 beside them.
ARG BASE=debian:bookworm-slim

FROM ${BASE} AS build
RUN apt-get update -q && DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends gcc make pkg-config dpkg-dev \
	libpq-dev libyaml-dev libjansson-dev libcurl4-openssl-dev libcap-dev libmicrohttpd-dev libgnutls28-dev nettle-dev libc-ares-dev \
	libzookeeper-st-dev
WORKDIR /src
COPY Makefile ./
COPY common common
COPY supervisor supervisor
COPY worker worker
COPY api api
COPY ctl ctl
COPY conf/prometheus/alerts.yml conf/prometheus/
# /out/packages: the packages that the programs load their libraries from.
RUN make -j"$(nproc)" && make install-programs DESTDIR=/out && strip /out/usr/local/bin/pgregent /out/usr/local/bin/pgregentctl /out/usr/local/lib/pgregent/* \
	&& mkdir debian && touch debian/control && dpkg-shlibdeps -O /out/usr/local/bin/pgregent /out/usr/local/lib/pgregent/pgregent-* \
	| sed 's/^shlibs:Depends=//; s/([^)]*)//g; s/,/ /g' >/out/packages

FROM ${BASE} AS postgres
ARG PG_MAJOR=15
ARG PG_NEXT=""
ENV PGVERSION=$PG_MAJOR
ARG LOCALES="en_US"
# Numbers that Spilo's volumes have; group 0 is what an arbitrary uid belongs to.
RUN groupadd -r -g 103 postgres && useradd -r -u 101 -g 103 -d /home/postgres -m -s /bin/bash postgres
RUN export DEBIAN_FRONTEND=noninteractive && apt-get update -q \
	&& apt-get install -qy --no-install-recommends postgresql-common curl ca-certificates openssl libnss-extrausers locales \
	&& sed -i 's/^#*create_main_cluster.*/create_main_cluster = false/' /etc/postgresql-common/createcluster.conf \
	&& for v in $PG_MAJOR $PG_NEXT; do \
		if ! apt-cache show "postgresql-$v" >/dev/null 2>&1; then /usr/share/postgresql-common/pgdg/apt.postgresql.org.sh -y; fi \
		&& apt-get install -qy --no-install-recommends "postgresql-$v" || exit 1; done \
	&& for l in $LOCALES; do localedef -i "$l" -c -f UTF-8 "$l.UTF-8"; done \
	&& rm -rf /var/lib/apt/lists/* /var/cache/apt/* /var/log/* /usr/share/doc/* /usr/share/man/* /var/lib/extrausers
RUN sed -i 's/^passwd:.*/passwd: files extrausers/; s/^group:.*/group: files extrausers/' /etc/nsswitch.conf \
	&& ln -s /run/users /var/lib/extrausers \
	&& mkdir -p /home/postgres/pgdata /run/postgresql && chown -R postgres:0 /home/postgres && chmod -R g=u /home/postgres \
	&& chmod 1777 /run /run/postgresql

# The server module of protect_commits, for each version that can have it.
FROM postgres AS module
ARG PG_MAJOR=15
ARG PG_NEXT=""
WORKDIR /src
COPY Makefile ./
COPY worker/programs/module worker/programs/module
RUN apt-get update -q && mkdir /out && for v in $PG_MAJOR $PG_NEXT; do [ "$v" -ge 14 ] || continue; \
	DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends gcc libc6-dev make libkrb5-dev "postgresql-server-dev-$v" \
	&& make install-module PG_CONFIG="/usr/lib/postgresql/$v/bin/pg_config" DESTDIR=/out || exit 1; done

FROM postgres
ARG PACKAGES=""
COPY --from=module /out/ /
COPY --from=build /out/packages /usr/local/lib/pgregent/
# ZooKeeper's library is loaded when that is the store; etcd is started when the members bring theirs along (section raft),
# and PgBouncer with a section pooler.
RUN apt-get update -q && DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends \
	libzookeeper-st2 etcd-server pgbouncer $(cat /usr/local/lib/pgregent/packages) $PACKAGES \
	&& rm -rf /var/lib/apt/lists/* /var/cache/apt/* /var/log/* /usr/share/doc/* /usr/share/man/*
COPY --from=build /out/usr/local /usr/local
COPY docker/backup docker/spilo-roles /usr/local/lib/pgregent/
COPY docker/patroni /usr/local/bin/
ENV PGREGENT_CONTAINER=1 PGHOME=/home/postgres PGROOT=/home/postgres/pgdata/pgroot LANG=C.UTF-8
WORKDIR /home/postgres
VOLUME /home/postgres/pgdata
EXPOSE 5432 8008
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s CMD ["pgregentctl", "health"]
ENTRYPOINT ["pgregent"]
