# One non-recursive Makefile. SAN=1 builds the same tree with sanitizers under build/san.
# Lists of sources are wildcards on purpose: a directory is a layer, and every file below it belongs to it.
# `make help` prints the comments that begin with "## ".

.DEFAULT_GOAL := all

VERSION  := 0.5.0
PREFIX   ?= /usr/local
DESTDIR  ?=
CC       ?= gcc
PKG      := $(or $(PKG_CONFIG),pkg-config)
PACKAGES := jansson yaml-0.1 libcurl libcares libpq libmicrohttpd gnutls hogweed nettle libcap
SAN      ?= 0

ifeq ($(COVERAGE),1)
B        := build/coverage
OPT      := -O0 --coverage
LINKOPT  := --coverage -I. -Wl,--wrap=epoll_wait,--wrap=_exit tests/run/coverage_flush.c
else ifeq ($(LIBFUZZER),1)
# Set by `make fuzz` (tests/fuzz/fuzz.mk). Warnings are left to gcc, for which WARN is written.
B        := build/fuzz
override CC := clang
OPT      := -O1 -gline-tables-only -fsanitize=fuzzer-no-link,address,undefined -fno-sanitize-recover=undefined -w
LINKOPT  := -fsanitize=fuzzer,address,undefined
else ifeq ($(SAN),1)
B        := build/san
# What the tests run has no warnings. A build for use meets newer compilers and libraries, which have other ones.
# -Og -g1 compiles a third faster than -O1 -g, and the reports of the sanitizers still have line numbers.
OPT      := -Werror -Og -g1 -fsanitize=address,undefined -fno-sanitize-recover=undefined -fno-omit-frame-pointer
# The tests link nearly 200 programs, which gold does faster.
LINKOPT  := -fsanitize=address,undefined $(if $(shell command -v ld.gold),-fuse-ld=gold)
else
B        := build/release
OPT      := -O2 -g -D_FORTIFY_SOURCE=2
LINKOPT  :=
endif

WARN     := -Wall -Wextra -Wshadow -Wmissing-prototypes -Wvla -Wformat=2 -Wno-format-nonliteral -Wno-format-truncation
# clang 14 does not know the last of these. Unlike gcc, it also warns of table rows that leave their last fields zero.
WARN     += $(if $(findstring clang,$(shell $(CC) --version 2>/dev/null)),-Wno-unknown-warning-option -Wno-missing-field-initializers)
HARDEN   := -fPIE -fstack-protector-strong
CPPFLAGS += -I. -D_GNU_SOURCE -DPGREGENT_VERSION='"$(VERSION)"'
accepted  = $(shell $(CC) -Werror $(1) -E -x c /dev/null >/dev/null 2>&1 && echo $(1))
# The code is C23, for GCC 16. Packages and images are built with their distributions' compilers, back to gcc 11, which call it gnu2x.
# Without the second option, { 0 } clears only the first member of a union since GCC 15, and no padding of a message to another process.
LANGUAGE_FLAGS := $(or $(call accepted,-std=gnu23),-std=gnu2x) $(call accepted,-fzero-init-padding-bits=all)
CFLAGS   += $(LANGUAGE_FLAGS) $(OPT) $(WARN) $(HARDEN) -MMD -MP
LDFLAGS  += -pie -Wl,-z,relro,-z,now -Wl,--as-needed $(LINKOPT)

# Which libraries a layer may use. The supervisor gets libcap, the dead-man nothing. What is not installed is told once, by the target
# packages.
pkg       = $(shell $(PKG) $(1) 2>/dev/null)
LIBS_CAP  := $(call pkg,--libs libcap)
# The symbol: common/ext/http_curl.c.
LIBS_EXT  := $(call pkg,--libs jansson yaml-0.1 libcurl libcares) -Wl,--export-dynamic-symbol=_gnutls_global_init_skip
LIBS_PQ   := $(call pkg,--libs libpq)
LIBS_MHD  := $(call pkg,--libs libmicrohttpd gnutls)
LIBS_TLS  := $(call pkg,--libs gnutls)
LIBS_NETTLE := $(call pkg,--libs hogweed nettle)
CFLAGS_EXT := $(call pkg,--cflags jansson yaml-0.1 libcurl libcares libpq libmicrohttpd nettle libcap)
CPPFLAGS += $(CFLAGS_EXT)

has_header = $(shell $(CC) $(CPPFLAGS) -E -include $(1) -x c /dev/null >/dev/null 2>&1 && echo 1 || echo 0)
ifeq ($(call has_header,sys/pidfd.h),0)
CPPFLAGS += -idirafter common/compat
endif
# ZooKeeper's client has no file for pkg-config. Without its header that DCS is left out; ZOOKEEPER=1 or 0 decides instead.
HAS_ZOOKEEPER := $(call has_header,zookeeper/zookeeper.h)
ZOOKEEPER     ?= $(HAS_ZOOKEEPER)
ZK_ABSENT     := common/dcs/zookeeper/absent.c
LEFT_OUT      := $(if $(filter 1,$(ZOOKEEPER)),$(ZK_ABSENT),$(filter-out $(ZK_ABSENT),$(wildcard common/dcs/zookeeper/*.c common/ext/zk*.c)))

below = $(sort $(wildcard $(1)/$(2) $(1)/*/$(2) $(1)/*/*/$(2) $(1)/*/*/*/$(2)))
src   = $(filter-out %/main.c $(LEFT_OUT),$(call below,$(1),*.c))
obj   = $(patsubst %.c,$(B)/%.o,$(1))
comma := ,

CORE_SRC   := $(call src,common/core)
EXT_SRC    := $(call src,common/ext)
MODEL_SRC  := $(call src,common/model)
CONFIG_SRC := $(call src,common/config)
STATUS_SRC := $(call src,common/status)
DCS_SRC    := $(call src,common/dcs)
HA_SRC     := $(call src,worker/ha)
FILES_SRC  := $(call src,worker/programs/files)
ETCD_SRC   := $(call src,worker/programs/etcd)
VIP_SRC    := $(call src,worker/programs/vip)
HEARTBEAT_SRC := $(call src,worker/programs/heartbeat)
SETUP_SRC  := $(call src,worker/programs/setup)
STEP_SRC   := $(call src,worker/programs/step)
PGUP_SRC   := $(call src,worker/programs/pg_upgrade)
BACKUP_SRC := $(call src,worker/programs/backup)
WORKER_SRC := $(filter-out worker/ha/% worker/programs/%,$(call src,worker))
FENCE_SRC  := $(filter-out supervisor/fence/deadman.c,$(call src,supervisor/fence))
SUP_SRC    := $(filter-out supervisor/fence/%,$(call src,supervisor))
API_SRC    := $(call src,api)
CTL_SRC    := $(filter-out ctl/access/libcurl.c ctl/access/libpq.c,$(call src,ctl))

# Thin archives keep the path of each object, so two folders may each have a watch.c.
define archive
$(1)_A := $(B)/lib$(1).a
$(B)/lib$(1).a: $$(call obj,$$($(1)_SRC))
	@rm -f $$@
	@$(AR) rcsTP $$@ $$(filter %.o,$$^)
endef
$(foreach n,CORE EXT MODEL CONFIG STATUS DCS HA FILES WORKER FENCE SUP API ETCD SETUP VIP HEARTBEAT STEP PGUP BACKUP CTL,$(eval $(call archive,$(n))))

# Later archives first: the linker resolves from left to right.
A_EXT    := $(STATUS_A) $(EXT_A) $(MODEL_A) $(CORE_A)
A_WORKER := $(WORKER_A) $(HA_A) $(CONFIG_A) $(DCS_A) $(A_EXT)

PROGRAMS := $(addprefix $(B)/,pgregent pgregent-deadman pgregent-worker pgregent-files pgregent-api pgregent-store pgregent-setup pgregent-pgupgrade pgregent-backup pgregent-vip pgregent-heartbeat pgregentctl)

## Build and install
all: $(PROGRAMS) ## the programs, in build/release; with SAN=1 in build/san, with sanitizers

packages:
	@missing=$$(if ! command -v $(PKG) >/dev/null; then echo $(PKG); \
		else for p in $(PACKAGES); do $(PKG) --exists $$p 2>/dev/null || printf '%s ' $$p; done; fi; \
		$(CC) --version >/dev/null 2>&1 || echo "a C compiler"; [ $(ZOOKEEPER)$(HAS_ZOOKEEPER) != 10 ] || echo zookeeper.h); \
	[ -z "$$missing" ] || { echo "not installed: $$missing (tests/deps-install.sh --build, as root, installs all that is needed)" >&2; exit 1; }
	@[ "$(B)" != build/san ] || [ "$$($(CC) -dumpversion | cut -d. -f1)" -ge 16 ] || \
		{ echo "CC=$(CC) has version $$($(CC) -dumpversion): the tests need GCC 16 or later (CONTRIBUTING.md)" >&2; exit 1; }

# This file changes only when ZOOKEEPER does, and the archives then get the other objects.
$(EXT_A) $(DCS_A): $(B)/zookeeper.choice
$(B)/zookeeper.choice: packages
	@case "$(ZOOKEEPER)" in 0 | 1) ;; *) echo "ZOOKEEPER=$(ZOOKEEPER): 0 or 1 is allowed" >&2; exit 1 ;; esac
	@[ "$$(cat $@ 2>/dev/null)" = $(ZOOKEEPER) ] || { mkdir -p $(@D) && echo $(ZOOKEEPER) >$@ && \
		{ [ $(ZOOKEEPER) = 1 ] || echo "note: this build has no ZooKeeper client, so the DCS sections zookeeper and exhibitor are refused"; }; }

$(B)/%.o: %.c | packages
	@mkdir -p $(@D)
	@echo "  CC  $<"
	@$(CC) $(CPPFLAGS) $(CFLAGS) -c -o $@ $<

# The assembler includes these files, which neither -MMD nor ccache can see.
$(B)/api/static_files.o: $(wildcard api/ui/*) api/openapi.json
$(B)/ctl/commands/generate/prometheus.o: conf/prometheus/alerts.yml
$(B)/api/static_files.o $(B)/ctl/commands/generate/prometheus.o: export CCACHE_DISABLE := 1

link = @echo "  LD  $@"; $(CC) $(LDFLAGS) -o $@ $(1) $(2)

$(B)/pgregent: $(B)/supervisor/main.o $(SUP_A) $(FENCE_A) $(CORE_A)
	$(call link,$^,$(LIBS_CAP))
$(B)/pgregent-deadman: $(B)/supervisor/fence/deadman.o $(FENCE_A) $(CORE_A)
	$(call link,$^,)
$(B)/pgregent-worker: $(B)/worker/main.o $(A_WORKER)
	$(call link,$^,$(LIBS_EXT) $(LIBS_PQ) -lm)
$(B)/pgregent-files: $(B)/worker/programs/files/main.o $(FILES_A) $(MODEL_A) $(CORE_A)
	$(call link,$^,)
$(B)/pgregent-vip: $(B)/worker/programs/vip/main.o $(VIP_A) $(CORE_A)
	$(call link,$^,)
$(B)/pgregent-heartbeat: $(B)/worker/programs/heartbeat/main.o $(HEARTBEAT_A) $(MODEL_A) $(CORE_A)
	$(call link,$^,$(LIBS_NETTLE))
$(B)/pgregent-api: $(B)/api/main.o $(API_A) $(CONFIG_A) $(DCS_A) $(A_EXT)
	$(call link,$^,$(LIBS_EXT) $(LIBS_MHD) -lm)
$(B)/pgregent-store: $(B)/worker/programs/etcd/main.o $(ETCD_A) $(CONFIG_A) $(DCS_A) $(A_EXT)
	$(call link,$^,$(LIBS_EXT) $(LIBS_TLS) -lm)
$(B)/pgregent-setup: $(B)/worker/programs/setup/main.o $(SETUP_A) $(VIP_A) $(ETCD_A) $(CONFIG_A) $(DCS_A) $(A_EXT)
	$(call link,$^,$(LIBS_EXT) $(LIBS_TLS) $(LIBS_PQ) -lm)
$(B)/pgregent-pgupgrade: $(B)/worker/programs/pg_upgrade/main.o $(PGUP_A) $(STEP_A) $(FILES_A) $(CONFIG_A) $(DCS_A) $(A_EXT)
	$(call link,$^,$(LIBS_EXT) $(LIBS_PQ) -lm)
# As archive_command it must start fast, so it loads libcurl like pgregentctl: only when needed.
$(B)/pgregent-backup: $(B)/worker/programs/backup/main.o $(B)/ctl/access/libcurl.o $(BACKUP_A) $(STEP_A) $(FILES_A) $(CONFIG_A) $(DCS_A) $(A_EXT)
	$(call link,$^,$(filter-out -lcurl,$(LIBS_EXT)) $(LIBS_PQ) -lm)
# libcurl and libpq are loaded when they are needed: ctl/access/forward.h.
$(B)/pgregentctl: $(B)/ctl/main.o $(B)/ctl/access/libcurl.o $(B)/ctl/access/libpq.o $(CTL_A) $(CONFIG_A) $(DCS_A) $(A_EXT)
	$(call link,$^,$(filter-out -lcurl,$(LIBS_EXT)) -lm)

-include $(shell find $(B) -name '*.d' 2>/dev/null)
.SECONDARY:

# Servers that are unpacked instead of installed. The rules are in tests/fetch/fetch.mk.
DEBS := build/debs
SERVER_consul     := $(DEBS)/consul.ready
SERVER_zookeeper  := $(DEBS)/zookeeper.ready
SERVER_kubernetes := $(DEBS)/kube.ready
demo: ## three members on loopback until Ctrl-C; STORE=consul for another DCS
	@tests/deps-install.sh --demo
	@$(MAKE) --no-print-directory all $(SERVER_$(STORE))
	@conf/demo/demo.sh

# Made of what the programs say with --help, and of docs/.
$(B)/man/pgregent.8: $(PROGRAMS) conf/packaging/manual.sh conf/packaging/manual.awk README.md $(wildcard docs/*/*.md)
	@echo "  MAN $(@D)"
	@conf/packaging/manual.sh $(B) $(@D)

install-programs: all
	install -d $(DESTDIR)$(PREFIX)/bin $(DESTDIR)$(PREFIX)/lib/pgregent
	install -m 755 $(B)/pgregent $(B)/pgregentctl $(DESTDIR)$(PREFIX)/bin/
	install -m 755 $(filter $(B)/pgregent-%,$(PROGRAMS)) $(DESTDIR)$(PREFIX)/lib/pgregent/
	for name in patronictl patroni_barman patroni_wale_restore patroni_aws; do ln -sf pgregentctl $(DESTDIR)$(PREFIX)/bin/$$name; done

# docs/reference/install.md describes the variables.
SYSCONFDIR ?= /etc
UNITDIR    ?= $(PREFIX)/lib/systemd/system
ZSHDIR     ?= $(PREFIX)/share/zsh/site-functions
COMPAT     ?= 0
# A cross build cannot run its programs, so it needs the man pages of a native build.
MAN_PAGES  ?= $(B)/man
install: install-programs $(MAN_PAGES)/pgregent.8 ## programs, units and manual, below PREFIX
	@DESTDIR=$(DESTDIR) PREFIX=$(PREFIX) SYSCONFDIR=$(SYSCONFDIR) UNITDIR=$(UNITDIR) ZSHDIR=$(ZSHDIR) COMPAT=$(COMPAT) conf/packaging/install.sh $(MAN_PAGES)

# The server module of protect_commits is built for one major version of PostgreSQL.
PG_CONFIG  ?= pg_config
MODULE_DIR ?= build/module/$(shell $(PG_CONFIG) --version | sed -E 's/^PostgreSQL ([0-9]+).*/\1/')
pgxs = @test -e "$(or $(includedir_server),$$($(PG_CONFIG) --includedir-server))/postgres.h" || \
		{ echo "PG_CONFIG=$(PG_CONFIG): the headers of that server are not installed (Debian: postgresql-server-dev-VERSION)" >&2; exit 1; }; \
	mkdir -p $(MODULE_DIR) && $(MAKE) --no-print-directory -s -C $(MODULE_DIR) -f $(CURDIR)/worker/programs/module/Makefile PG_CONFIG=$(PG_CONFIG) $(1)
module: ## the server module for protect_commits; PG_CONFIG=PATH chooses the version of PostgreSQL
	+$(call pgxs,all)
install-module: ## install that module into PostgreSQL's directory
	+$(call pgxs,install DESTDIR=$(DESTDIR))

deb: ## Debian packages, in build/deb
	@conf/packaging/debian/build.sh $(VERSION)

deb-module: ## the Debian package of the server module, in build/deb-module; PG_MAJOR=15
	@conf/packaging/debian-module/build.sh $(VERSION) $(PG_MAJOR)

rpm: ## RPM packages, in build/rpm; BUILT=DIR packages the programs that DIR already has
	@ZOOKEEPER=$(ZOOKEEPER) BUILT=$(BUILT) conf/packaging/rpm/build.sh $(VERSION)

release: ## a signed apt repository for Debian 12 and 13 on amd64 and arm64, in build/repository; as root; KEY=ID
	@conf/packaging/release/build.sh $(VERSION) build/repository

dist: ## the source of the last commit, as build/pgregent-VERSION.tar.gz
	@git diff --quiet HEAD || { echo "make dist needs a git checkout without uncommitted changes" >&2; exit 1; }
	@mkdir -p build
	@git archive --prefix=pgregent-$(VERSION)/ -o build/pgregent-$(VERSION).tar.gz HEAD
	@echo build/pgregent-$(VERSION).tar.gz

site: ## the manual as a static site with navigation and search, in build/site
	@tests/deps-install.sh mkdocs mkdocs-material
	@PYTHONDONTWRITEBYTECODE=1 mkdocs build --quiet --strict --config-file conf/site/mkdocs.yml
	@echo "open build/site/index.html; the search works only when a web server serves that directory"

clean: ## remove build/
	rm -rf build

help: ## this list
	@awk '/^## / {printf "%s%s\n", n++ ? "\n" : "", substr($$0, 4)} /^[a-z-]+:.* ## / {what = $$0; sub(/.* ## /, "", what); \
		sub(/:.*/, ""); printf "  %-24s%s\n", $$0, what}' $(filter-out %.d,$(MAKEFILE_LIST))

.PHONY: all demo install install-programs module install-module deb deb-module rpm release dist site clean help packages

# The container image and the Debian package are built from a tree without tests.
-include tests/tests.mk
