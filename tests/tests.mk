# Test targets, included by the Makefile. tests/README.md says what is where.

include tests/fetch/fetch.mk

# Test programs are offered every archive, and the linker takes what they use.
ALL_A    := $(SUP_A) $(FENCE_A) $(API_A) $(SETUP_A) $(VIP_A) $(HEARTBEAT_A) $(ETCD_A) $(CTL_A) $(FILES_A) $(A_WORKER)
ALL_LIBS  = -Wl$(comma)--start-group $(ALL_A) -Wl$(comma)--end-group $(LIBS_EXT) $(LIBS_PQ) $(LIBS_MHD) $(LIBS_NETTLE) $(LIBS_CAP) -lm

build/san/pgregent build/san/pgregent-deadman build/san/pgregent-heartbeat: build/san/tests/run/leak_check_priority.o

# Each tests/unit/AREA/test_NAME.c becomes the program build/san/tests/unit/test_NAME.
UNIT_SRC := $(wildcard tests/unit/*/test_*.c)
unit_bin  = $(addprefix $(B)/tests/unit/,$(notdir $(basename $(1))))
UNIT_BIN := $(call unit_bin,$(UNIT_SRC))
$(foreach s,$(UNIT_SRC),$(eval $(call unit_bin,$(s)): $(call obj,$(s))))
$(UNIT_BIN): $(ALL_A)
	$(call link,$(filter %.o,$^),$(ALL_LIBS) -lcmocka)
# pgregent-backup and pgregent-pgupgrade have functions of the same names as other programs. tests/unit/lib/step_rig.h has the wrappers.
STEP_WRAPS := $(addprefix -Wl$(comma)--wrap=,rename renameat2 symlink unlink unlinkat rmdir fsync syncfs pgcontrol_read)
define step_test
$(B)/tests/unit/$(1): $(2) $(STEP_A)
$(B)/tests/unit/$(1): private ALL_A := $(2) $(STEP_A) $(FILES_A) $(CONFIG_A) $(DCS_A) $(A_EXT)
$(B)/tests/unit/$(1): private LDFLAGS += $$(STEP_WRAPS)
endef
$(eval $(call step_test,test_restore_copies,$(BACKUP_A)))
$(eval $(call step_test,test_backup_stages,$(BACKUP_A)))
$(eval $(call step_test,test_expiry,$(BACKUP_A)))
$(eval $(call step_test,test_archive_timelines,$(BACKUP_A)))
$(eval $(call step_test,test_upgrade_dirs,$(PGUP_A)))
$(B)/tests/unit/test_coordinator: private LDFLAGS += $(addprefix -Wl$(comma)--wrap=,ask_etcd ask_all)
$(B)/tests/unit/test_failed_rewind: private LDFLAGS += $(addprefix -Wl$(comma)--wrap=,co_files co_sql seq_divergence_check_step seq_rewind_space_step seq_rewind_run_step)

# CITUS=1: the tests of Citus use the installed extension instead of its double.
ifdef CITUS
export PGREGENT_CITUS := $(CITUS)
endif

# Small programs that the integration tests start.
IT_PRELOAD := tests/integration/tools/slowpoll tests/integration/tools/slowconnect tests/integration/tools/failcall tests/integration/tools/wrongclock
IT_BIN := $(patsubst %.c,$(B)/%,$(filter-out $(IT_PRELOAD:=.c),$(wildcard tests/integration/tools/*.c)))
$(IT_BIN): %: %.o $(ALL_A)
	$(call link,$<,$(ALL_LIBS))
# These are also loaded into programs without sanitizers.
IT_PRELOAD_SO := $(IT_PRELOAD:%=$(B)/%.so)
$(IT_PRELOAD_SO): $(B)/%.so: %.c
	@mkdir -p $(@D) && $(CC) $(CPPFLAGS) -O2 -shared -fPIC -o $@ $<

SIM_BIN := $(B)/tests/sim/sim
$(SIM_BIN): $(call obj,$(wildcard tests/sim/*/*.c) common/dcs/versions.c worker/programs/heartbeat/exchange.c) $(HA_A) $(FENCE_A) $(MODEL_A) $(CORE_A)
	$(call link,$^,-lm)

## Tests in tiers; each ends with "N passed, N failed, N skipped"
check: ## 1 minute after a build: unit tests, simulator scenarios and corpus, layering
	@tests/run/tier.sh check
test: deps-install ## 15 minutes: also lint, fuzzer corpus, and the main features on real servers
	@tests/run/tier.sh test
test-full: deps-install deps-install-web ## hours: also all integration tests, more seeds and a deeper search
	@tests/run/tier.sh full
test-nightly: deps-install deps-install-web ## hours: also all versions, every DCS, new seeds, mutations, fuzzing, chaos
	@tests/run/tier.sh nightly
coverage: deps-install $(if $(FULL),deps-install-web) ## line coverage by folder; FULL=1 with all integration tests
	@tests/run/coverage.sh
.PHONY: check test test-full test-nightly coverage pages integration-stores integration-stores-all

## Single suites
deps-install: ## install the Debian packages that the tests need
	@tests/deps-install.sh
# It waits for deps-install, because two runs of apt exclude each other.
deps-install-web: deps-install ## also what test-full adds: a browser, Ansible, a current PostgreSQL 15
	@tests/deps-install.sh --web
.PHONY: deps-install-web

unit: ## unit tests
	@$(MAKE) --no-print-directory SAN=1 unit-run
unit-run: all $(UNIT_BIN)
	@tests/run/unit.sh $(UNIT_BIN)

unit-bins: all $(UNIT_BIN)
integration-bins: all $(IT_BIN) $(IT_PRELOAD_SO)
$(B)/tests/integration/tools/oddsetup: private LDFLAGS += -Wl,--wrap=coordinator_probe,--wrap=ask_etcd
# A disk that stalls.
$(B)/tests/integration/tools/stallfs: CPPFLAGS += $(call pkg,--cflags fuse3)
$(B)/tests/integration/tools/stallfs: LIBS_EXT += $(call pkg,--libs fuse3)
sim-bin: $(SIM_BIN)

SEED ?=
sim: ## the simulator; SEED=n V=1 replays one history
	@$(MAKE) --no-print-directory SAN=0 sim-run
sim-run: $(SIM_BIN)
	@$(SIM_BIN) $(if $(SEED),--seed $(SEED) $(if $(SCENARIO),--scenario tests/sim/scenarios/$(SCENARIO)) $(if $(V),-v),\
		--short $(if $(SEEDS),--seeds $(SEEDS)) $(if $(FROM),--from $(FROM),$(if $(FRESH),--fresh)))
N ?= 10000
FROM ?=
sim-long: ## N histories, from seed FROM on
	@$(MAKE) --no-print-directory SAN=0 $(SIM_BIN:build/san/%=build/release/%)
	@$(SIM_BIN) --long $(N) $(if $(FROM),--from $(FROM))

# Scenarios, corpus and fresh histories of every profile; fails also when a rule of the table never decided.
sim-nightly: ## N new histories of every profile
	@$(MAKE) --no-print-directory SAN=0 sim-bin
	@nice -n 19 build/release/tests/sim/sim --nightly $(N) --from $(if $(FROM),$(FROM),$$(date +%s)000)

sim-mutations: ## break each HA rule, and see whether the simulator notices
	@$(MAKE) --no-print-directory SAN=0 sim-bin
	@tests/sim/mutations.sh $(N_HISTORIES)

CHAOS_MAJOR = $(filter-out $(INSTALLED_PG),$(if $(filter command line,$(origin PG_MAJOR)),$(PG_MAJOR)))
chaos-commits: ## failovers with protect_commits, after cancelled waits, crashes and promotions; ROUNDS=100 PG_MAJOR=18
	@$(MAKE) --no-print-directory SAN=0 all integration-bins integration-debs $(CHAOS_MAJOR:%=build/module/%/pgregent_commits.so)
	@$(CHAOS_MAJOR:%=PGREGENT_PG_BIN=$(CURDIR)/$(DEBS)/pg%/usr/lib/postgresql/$(CHAOS_MAJOR)/bin) PGREGENT_BUILD=build/release \
		PGREGENT_ROUNDS=$(if $(filter command line,$(origin ROUNDS)),$(ROUNDS),100) tests/run/integration.sh "" \
		tests/integration/replication/test_protect_commits_chaos.py
bench-commits: ## pgbench with and without protect_commits; RUNS=7
	@$(MAKE) --no-print-directory SAN=0 all integration-debs
	@PGREGENT_BUILD=build/release PYTHONDONTWRITEBYTECODE=1 tests/bench/commit_module.py $(RUNS)
.PHONY: chaos-commits bench-commits

model: ## check the Promela model of the short lease with Spin; STEP=NAME shows why that step is needed
	@tests/deps-install.sh spin
	@tests/model/check.sh $(STEP)
.PHONY: model

# The life of a cluster on each version; VERSIONS="17" and ETCDS="" for some of them.
integration-versions: ## a cluster on other versions of PostgreSQL and etcd; VERSIONS="17"
	@$(MAKE) --no-print-directory SAN=1 all integration-bins $(VERSIONS:%=$(DEBS)/pg%.ready) $(ETCDS:%=$(DEBS)/etcd%.ready)
	@PGREGENT_PG_VERSIONS="$(VERSIONS)" tests/run/integration.sh test_versions
	@set -e; for v in $(filter 14 16 17 18 19,$(VERSIONS)); do $(MAKE) --no-print-directory build/module/$$v/pgregent_commits.so; \
		PGREGENT_PG_BIN=$(CURDIR)/$(DEBS)/pg$$v/usr/lib/postgresql/$$v/bin tests/run/integration.sh "" tests/integration/replication/test_protect_commits*.py; done
	@$(MAKE) --no-print-directory $(DEBS)/pg16.ready $(DEBS)/pg17.ready $(DEBS)/pg18.ready
	@PGREGENT_PG_UPGRADES="16:17 16:18" tests/run/integration.sh test_upgrade_under_load tests/integration/pg_upgrade
	@set -e; for e in $(ETCDS); do PGREGENT_ETCD_BIN=$(CURDIR)/$(DEBS)/etcd$$e/usr/bin \
		tests/run/integration.sh "test_etcd or test_cluster or test_raft.py"; done
# What is tested on etcd's v3 API each day, on the other stores: STORES="consul etcd" for some of them, K= for some tests.
STORES ?= $(filter-out etcd3,$(patsubst tests/integration/lib/dcs_servers/store_%.py,%,$(wildcard tests/integration/lib/dcs_servers/store_*.py)))
ON_STORES := test_cluster or test_ha_life or test_sync or test_failsafe or test_fault_store or test_fault_process or test_kills or \
	test_ctl.py or test_ctl_commands or test_rest_cluster
# Patroni's raft speaks another protocol: there is no cluster of both on it.
on_store = $(if $(K),$(K),$(ON_STORES)$(if $(filter raft,$(1)),, or test_mixed))
integration-stores: ## the main cluster tests on the other kinds of DCS; STORES="consul"
	@$(MAKE) --no-print-directory SAN=1 integration-bins integration-debs-full
	@set -e; $(foreach s,$(STORES),echo "=== $(s)"; PGREGENT_STORE=$(s) tests/run/integration.sh "$(call on_store,$(s))";)
# Every test that builds a cluster, on each of the other kinds of DCS.
integration-stores-all: ## all cluster tests on the other kinds of DCS
	@$(MAKE) --no-print-directory SAN=1 integration-bins integration-debs-full integration-released
	@status=0; for store in $(STORES); do echo "=== $$store"; [ $$store = raft ] && except="not test_mixed" || except=; \
		PGREGENT_STORE=$$store tests/run/integration.sh "$$except" $(addprefix tests/integration/,api cluster ctl faults replication pg_upgrade/test_pg_upgrade.py) || \
		status=1; done; exit $$status
integration: ## integration tests; K=name selects some (pytest -k)
	@$(MAKE) --no-print-directory SAN=1 integration-bins integration-debs-full integration-released
	@tests/run/integration.sh "$(K)"
guide: deps-install-web ## run all commands of docs/guide, and rewrite the outputs that have changed, or with ALL=1 all; PAGES='a b' runs fewer; as root
	@$(MAKE) --no-print-directory SAN=0 all $(DEBS)/pg13.ready $(DEBS)/pg15.8.ready $(DEBS)/pg17.ready $(DEBS)/pgbackrest.ready
	@PGREGENT_BUILD=build/release PGREGENT_REWRITE_GUIDE=$(if $(ALL),all,changed) PGREGENT_GUIDE_PAGES='$(PAGES)' \
		tests/run/integration.sh test_the_whole_guide tests/integration/guide
.PHONY: guide

lint: ## clang-format, cppcheck, shellcheck, flake8
	@tests/lint/lint.sh
compile-commands: ## compile_commands.json, for clangd and other editors' tools
	@tests/lint/compile_commands.py $(CC) $(CPPFLAGS) $(filter-out -MMD -MP,$(CFLAGS)) >compile_commands.json
.PHONY: compile-commands
# Pages of the manual that are printed from the code.
PAGE_PROGRAMS := $(patsubst tests/docs/%.c,$(B)/tests/docs/%,$(wildcard tests/docs/*_page.c))
$(PAGE_PROGRAMS): %: %.o $(CONFIG_A) $(A_EXT)
	$(call link,$^,$(LIBS_EXT) -lm)
pages: $(PAGE_PROGRAMS)
deps: all $(PAGE_PROGRAMS) ## check includes, libraries and calls against the layers
	@BUILD=$(B) PAGES="$(PAGE_PROGRAMS)" tests/lint/layers.sh
docs: $(PAGE_PROGRAMS) ## rewrite the pages of the manual that are generated from the code
	@set -e; for p in $(PAGE_PROGRAMS); do name=$${p##*/}; $$p >docs/reference/$${name%_page}.md; done

.PHONY: manifests
manifests: $(DEBS)/helm.ready ## rewrite the plain manifests of docker/kubernetes from the Helm chart, and the chart's copy of the alerts
	@cp conf/prometheus/alerts.yml docker/kubernetes/chart/files/
	@tests/docs/manifests.sh $(DEBS)/helm/helm docker/kubernetes

.PHONY: deps-install integration-released test unit unit-run unit-bins integration-bins integration-debs integration-versions sim-bin sim sim-run sim-long sim-nightly sim-mutations integration fuzz lint deps docs

# The search includes guard.c itself and runs without sanitizers, for depth; test_guard runs with them.
$(B)/tests/unit/guard/test_guard_search.o: OPT := -O3 -g
guard-mutations: ## break the fencing logic, and see whether its tests notice
	@tests/unit/guard/mutations.sh $(K)
# Does the bound of the search hide anything? DEPTH= moves from every start, K= a mutation's name.
guard-bound: ## check that the pruning of the fencing search hides nothing
	@tests/unit/guard/check-bound.sh $(K)
.PHONY: guard-mutations guard-bound

# The figures that the product is held to, one program each.
bench-fence:
	@$(MAKE) --no-print-directory SAN=0 integration-bins
	@tests/bench/fence_latency.py
bench-supervisor:
	@$(MAKE) --no-print-directory SAN=0 all integration-bins
	@tests/bench/supervisor_bench.py
bench-cluster:
	@$(MAKE) --no-print-directory SAN=0 all
	@tests/bench/cluster_bench.py $(if $(RUNS),--runs $(RUNS)) $(if $(ONLY),--only $(ONLY))
REST_COST_BASE := build/released-optimized/$(or $(BASE),$(if $(INIT),0e334254,49ce6f8))
bench-rest-cost: $(REST_COST_BASE).ready ## CPU and memory at rest, beside the commit BASE; as root, INIT=1 MINUTES=5 for CPU and disk of nodes of init with their etcd
	@$(MAKE) --no-print-directory SAN=0 all
	@PYTHONDONTWRITEBYTECODE=1 tests/bench/$(if $(INIT),idle_nodes.py $(if $(MINUTES),--minutes $(MINUTES)),rest_cost.py) $(REST_COST_BASE)/build/release
bench-patroni: ## benchmarks beside Patroni; RUNS=3 MINUTES=0
	@$(MAKE) --no-print-directory SAN=0 all integration-bins
	@tests/bench/beside_patroni.py $(if $(RUNS),--runs $(RUNS)) $(if $(MINUTES),--minutes $(MINUTES))
# ONLY="row row" for some rows. With PGREGENT_BUILD=DIR the programs in DIR are measured as they are.
bench-outages: build/released-optimized/ef0ced8.ready ## time without writes in each kind of outage, beside Patroni (as root)
	@tests/deps-install.sh nftables
	@$(MAKE) --no-print-directory SAN=0 integration-debs $(if $(PGREGENT_BUILD),,all integration-bins)
	@PYTHONDONTWRITEBYTECODE=1 tests/bench/outages.py $(ONLY)
# STORE="consul etcd" for some of them. The packages are what Patroni needs for its raft.
bench-stores: ## cost at rest on each DCS
	@tests/deps-install.sh python3-pysyncobj python3-cryptography
	@$(MAKE) --no-print-directory SAN=0 all integration-debs $(SERVER_kubernetes)
	@PYTHONDONTWRITEBYTECODE=1 tests/bench/stores_at_rest.py $(if $(MINUTES),--minutes $(MINUTES)) $(STORE)
bench-streams: ## GET /primary with and without 100 open event streams
	@$(MAKE) --no-print-directory SAN=0 all integration-bins
	@PYTHONDONTWRITEBYTECODE=1 tests/bench/open_streams.py
.PHONY: bench-streams
bench-distance: deps-install ## a cluster of init with delay and loss, beside one without; as root; MINUTES=20 ROUND_TRIP=80 LOSS=1
	@$(MAKE) --no-print-directory SAN=0 all
	@PYTHONDONTWRITEBYTECODE=1 tests/bench/distant_nodes.py $(if $(MINUTES),--minutes $(MINUTES)) $(if $(ROUND_TRIP),--round-trip $(ROUND_TRIP)) $(if $(LOSS),--loss $(LOSS))
bench-members: deps-install ## switchovers with many members and timelines, beside three and one; as root; RUNS=9 SHAPES="9x1 3x300"
	@$(MAKE) --no-print-directory SAN=0 all
	@PYTHONDONTWRITEBYTECODE=1 tests/bench/many_members.py $(if $(RUNS),--runs $(RUNS)) $(SHAPES)
.PHONY: bench-distance bench-members
bench-pooler: deps-install ## errors and waits of the poolers' clients; as root; SWITCHOVERS=200 NEWEST=1 ONLY=planned
	@$(MAKE) --no-print-directory SAN=0 all $(DEBS)/pgbouncer.ready
	@PYTHONDONTWRITEBYTECODE=1 tests/bench/pooler_bench.py $(if $(SWITCHOVERS),--switchovers $(SWITCHOVERS)) $(if $(NEWEST),--newest) $(ONLY)
.PHONY: bench-pooler
bench-citus: deps-install ## pauses and errors in switchovers of Citus workers, beside Patroni; CITUS=1 SWITCHOVERS=20
	@$(MAKE) --no-print-directory SAN=0 integration-debs $(if $(PGREGENT_BUILD),,all)
	@PYTHONDONTWRITEBYTECODE=1 tests/bench/citus_bench.py $(if $(SWITCHOVERS),--switchovers $(SWITCHOVERS))
.PHONY: bench-citus
bench-pg-upgrade: deps-install ## the pause of a major upgrade, and --back; FROM=17 TO=18 ROWS=1000
	@$(MAKE) --no-print-directory SAN=0 all $(DEBS)/pg17.ready $(DEBS)/pg18.ready
	@PYTHONDONTWRITEBYTECODE=1 tests/bench/pg_upgrade_bench.py $(if $(FROM),--old $(FROM)) $(if $(TO),--new $(TO)) $(if $(ROWS),--rows $(ROWS))
bench-pg-upgrade-faults: deps-install ## each fault in each phase of a major upgrade; as root, about 20 minutes; PHASES= and FAULTS= choose some
	@tests/deps-install.sh nftables
	@$(MAKE) --no-print-directory SAN=0 all $(DEBS)/pg17.ready
	@PYTHONDONTWRITEBYTECODE=1 tests/bench/pg_upgrade_faults.py $(if $(PHASES),--phases $(PHASES)) $(if $(FAULTS),--faults $(FAULTS))
.PHONY: bench-pg-upgrade bench-pg-upgrade-faults
# Instead of ONLY, these describe a cluster of your own: VIP=1 POOLER=1 FAST=1500ms TTL=10 REPLICA=1 HOLDER=1 ETCD_LEADER=1.
# tests/bench/node_loss.py --help explains them, and TIMEOUT=5 and REST=60.
bench-node-loss: ## each driver's time without writes after a lost machine, a switchover and a crash, beside Patroni; as root; RUNS=30 ONLY="vip pause stalls" DRIVER=libpq PATRONI=5 CLUSTERS=2
	@$(MAKE) --no-print-directory SAN=0 $(if $(PGREGENT_BUILD),,all) deps-install
	@tests/deps-install.sh haproxy
	@$(MAKE) --no-print-directory -s $(DEBS)/drivers.ready $(DEBS)/trixie/usr/bin/patroni
	@PYTHONDONTWRITEBYTECODE=1 tests/bench/node_loss.py $(if $(PATRONI),--patroni $(PATRONI)) $(if $(RUNS),--runs $(RUNS)) $(if $(TTL),--ttl $(TTL)) $(if $(REPLICA),--replica) \
		$(if $(REST),--rest $(REST)) $(if $(TIMEOUT),--timeout $(TIMEOUT)) $(if $(VIP),--vip) $(if $(POOLER),--pooler) $(if $(HOLDER),--holder) \
		$(if $(FAST),--fast-failover $(FAST) --no-switchovers) $(if $(ETCD_LEADER),--etcd-leader) $(if $(DRIVER),--driver $(DRIVER)) \
		$(if $(CLUSTERS),--jobs $(CLUSTERS)) $(ONLY)
.PHONY: bench-node-loss
bench-many: deps-install ## the agent's CPU time on a primary with 300 databases and 1,000 connections; as root; MINUTES=10, TTL=120 on a busy machine
	@$(MAKE) --no-print-directory SAN=0 all
	@PYTHONDONTWRITEBYTECODE=1 tests/bench/many_objects.py $(if $(MINUTES),--minutes $(MINUTES)) $(if $(TTL),--ttl $(TTL))
bench-pgbench: deps-install ## pgbench on a cluster of init, with and without its agents; as root; MINUTES=20
	@$(MAKE) --no-print-directory SAN=0 all
	@PYTHONDONTWRITEBYTECODE=1 tests/bench/without_agent.py $(if $(MINUTES),--minutes $(MINUTES))
.PHONY: bench-many bench-pgbench
bench-restore: deps-install ## a restore of three members beside pgBackRest alone; MEGABYTES=1000
	@$(MAKE) --no-print-directory SAN=0 all
	@PYTHONDONTWRITEBYTECODE=1 tests/bench/restore_bench.py $(if $(MEGABYTES),--megabytes $(MEGABYTES))
.PHONY: bench-restore
bench-large: deps-install ## join, rewind, backup, verification, restore and upgrade beside the programs alone; as root; MEGABYTES=10240 ONLY="join rewind" TTL=30
	@$(MAKE) --no-print-directory SAN=0 all $(DEBS)/pg17.ready $(DEBS)/pgbackrest-newest.ready
	@PYTHONDONTWRITEBYTECODE=1 tests/bench/large_data.py $(if $(MEGABYTES),--megabytes $(MEGABYTES)) $(if $(TTL),--ttl $(TTL)) $(ONLY)
.PHONY: bench-large
bench: bench-fence bench-supervisor bench-cluster ## benchmarks of fencing, the supervisor and a cluster
.PHONY: bench bench-fence bench-supervisor bench-cluster bench-rest-cost bench-patroni bench-outages bench-stores

# Kills and stops of every process of a node, and of every pair, under load (tests/chaos). SEED= repeats a run.
ROUNDS ?= 1000
CONNECTIONS ?= 200
chaos: chaos-enforcers ## kill and stop the processes of a node under load
chaos-enforcers:
	@$(MAKE) --no-print-directory SAN=0 all integration-bins
	@PGREGENT_BUILD=$(CURDIR)/build/release PYTHONDONTWRITEBYTECODE=1 tests/chaos/enforcers.py --rounds $(ROUNDS) --connections $(CONNECTIONS) $(if $(SEED),--seed $(SEED))
# 100 faults of all kinds, one after the other, on any store: STORE=etcd, FAULTS=n, SEED=n to repeat a run.
chaos-faults: ## 100 random faults on a cluster; STORE=etcd
	@$(MAKE) --no-print-directory SAN=0 all integration-bins
	@PYTHONDONTWRITEBYTECODE=1 tests/chaos/random_faults.py $(if $(STORE),--store $(STORE)) $(if $(FAULTS),--faults $(FAULTS)) $(if $(SEED),--seed $(SEED))
# Needs root. tests/chaos/README.md lists the variables. A given PGREGENT_BUILD is used as it is.
chaos-network: ## 500 network faults and power cuts on three hosts, on every DCS; STORE=raft MODE=strict BUSY=1
	@$(MAKE) --no-print-directory SAN=0 $(if $(PGREGENT_BUILD),,all) $(if $(filter etcd3 etcd raft,$(STORE)),,integration-debs $(SERVER_kubernetes)) deps-install
	@PGREGENT_BUILD=$(or $(PGREGENT_BUILD),$(CURDIR)/build/release) PYTHONDONTWRITEBYTECODE=1 tests/chaos/network_faults.py \
		$(if $(STORE),--store $(STORE)) $(if $(MODE),--mode $(MODE)) $(if $(FAULTS),--faults $(FAULTS)) $(if $(SEED),--seed $(SEED)) \
		$(if $(FAILSAFE),--failsafe $(FAILSAFE)) $(if $(KIND),--kind $(KIND)) $(if $(FIRST),--first $(FIRST)) $(if $(TTL),--ttl $(TTL)) \
		$(if $(CLUSTERS),--jobs $(CLUSTERS)) $(if $(filter-out 0,$(VIP)),--vip) $(if $(FAST),--fast-failover $(FAST)) $(if $(BUSY),--busy $(BUSY))
# Needs root. tests/life/README.md describes it. A given PGREGENT_BUILD is used as it is.
LIFE_NEEDS := $(patsubst %,$(DEBS)/%.ready,pg13 pg17 pg18 pgbackrest-newest seaweedfs) $(SERVERS)-servers
LIFE_NEEDS += $(if $(FAST),$(patsubst %,build/module/%/pgregent_commits.so,15 17 18))
run_life = PGREGENT_BUILD=$(1) tests/life/run.py $(if $(JOBS),--jobs $(JOBS)) $(if $(TTL),--ttl $(TTL)) $(if $(V),--verbose) $(if $(FAST),--fast-failover $(FAST)) $(if $(VIP),--vip) \
	$(if $(SUBSCRIPTION),--subscription $(SUBSCRIPTION)) $(if $(SLOT),--slot $(SLOT)) \
	$(if $(BUSY),--busy $(BUSY))
life: deps-install ## random commands and faults on a cluster of pgregent init; as root; SEED=n LIVES=30 STEPS=30 SITES=2 BUSY=1 V=1
	@$(MAKE) --no-print-directory SAN=0 $(if $(PGREGENT_BUILD),,all) $(LIFE_NEEDS)
	@$(call run_life,$(or $(PGREGENT_BUILD),$(CURDIR)/build/release)) $(if $(SEED),--seed $(SEED)) $(if $(LIVES),--lives $(LIVES)) $(if $(STEPS),--steps $(STEPS)) \
		$(if $(SITES),--sites $(SITES))
life-regressions: deps-install ## fixed lives that must fail on a release, and pass on this tree; as root
	@$(MAKE) --no-print-directory SAN=0 all $(LIFE_NEEDS) build/released/2c97f47.ready build/released/3bb1fa84.ready build/released/0e334254.ready
	@$(call run_life,$(CURDIR)/build/released/2c97f47/build/release) --script regressions --must-fail
	@$(call run_life,$(CURDIR)/build/released/3bb1fa84/build/release) --script site-regressions --must-fail
	@$(call run_life,$(CURDIR)/build/released/0e334254/build/release) --script commit-regressions --must-fail
	@$(call run_life,$(CURDIR)/build/release) --script regressions site-regressions commit-regressions
.PHONY: life life-regressions
vm-test: deps-install ## one node in QEMU, with systemd and a watchdog device that resets it; as root
	@tests/deps-install.sh qemu-system-x86 systemd
	@$(MAKE) --no-print-directory SAN=0 $(if $(PGREGENT_BUILD),,all) $(DEBS)/kernel.ready
	@PGREGENT_BUILD=$(or $(PGREGENT_BUILD),$(CURDIR)/build/release) tests/vm/run.py $(DEBS)/kernel
.PHONY: vm-test
# An hour at ttl 5 with every processor busy: nothing may happen.
soak: ## an hour at ttl 5 with busy processors
	@$(MAKE) --no-print-directory SAN=0 all
	@PYTHONDONTWRITEBYTECODE=1 tests/chaos/soak.py $(if $(STORE),--store $(STORE)) $(if $(MINUTES),--minutes $(MINUTES))
soak-pressure: ## a cluster of pgregent init under processor, memory and disk pressure; as root; MINUTES=360 MEMORY=95 FAST=off
	@$(MAKE) --no-print-directory SAN=0 $(if $(PGREGENT_BUILD),,all) deps-install
	@PYTHONDONTWRITEBYTECODE=1 tests/chaos/soak_pressure.py $(if $(MINUTES),--minutes $(MINUTES)) $(if $(MEMORY),--memory $(MEMORY)) $(if $(FAST),--fast-failover $(FAST))
.PHONY: chaos chaos-enforcers chaos-faults chaos-network soak soak-pressure

# The image and the compose cluster, on a Docker Engine of the test's own.
docker-test: ## the image and the compose cluster
	@mkdir -p build/docker && $(CC) -O2 -o build/docker/orphans tests/integration/tools/orphans.c
	@K="$(K)" tests/docker/run.sh
docker-quick:
	@tests/docker/run-quick.sh
.PHONY: docker-test docker-quick

# The Helm chart, on a Kubernetes of the test's own. A given PGREGENT_BUILD is used as it is.
kube-needs: deps-install
	@tests/deps-install.sh containerd runc containernetworking-plugins iptables jq
	@$(MAKE) --no-print-directory SAN=0 $(if $(PGREGENT_BUILD),,all) $(patsubst %,$(DEBS)/%.ready,kube kube-node helm extrausers seaweedfs) \
		build/released/0e334254.ready build/module/$(INSTALLED_PG)/pgregent_commits.so
kube-test: kube-needs ## the Helm chart on a real Kubernetes of one node; as root
	@K="$(K)" tests/kube/run.sh
bench-kube: kube-needs ## time without writes when the leader's pod is deleted, and in a rollout; as root; RUNS=5
	@tests/kube/run.sh tests/bench/pod_handover.py $(RUNS)
.PHONY: kube-needs kube-test bench-kube

# The files in conf/ for monitoring and balancers, with the real programs.
observe-test: deps-install build/grafana.ready ## conf/ with the real Prometheus, HAProxy, PgBouncer and keepalived
	@$(MAKE) --no-print-directory SAN=1 all
	@K="$(K)" tests/observe/run.sh
# What Grafana's makers say of a dashboard, in types, and the compiler that compares one with them.
build/grafana.ready:
	@command -v npm >/dev/null || tests/deps-install.sh npm
	@mkdir -p build/grafana && npm install --prefix build/grafana --no-save --ignore-scripts --no-audit --no-fund \
		@grafana/schema@10.4.19 typescript@7.1.2 >build/grafana.log 2>&1 || { tail -n 20 build/grafana.log >&2; exit 1; }
	@touch $@
.PHONY: observe-test

# The packages and their units in a clean Debian that is made for it.
deb-test: ## the packages and their units in a clean Debian
	@K="$(K)" tests/deb/run.sh
deb-quick:
	@tests/deb/run.sh quick
release-test: ## make release, then apt-get install and an upgrade from 0.3.0 on Debian 12 and 13; as root
	@K="$(K)" VERSION=$(VERSION) tests/deb/run.sh release
arm64-test: deps-install $(DEBS)/qemu.ready ## a cross build for arm64, with unit tests, simulator and a failover under emulation; as root
	@K="$(K)" tests/arm64/run.sh
.PHONY: deb-test deb-quick release-test arm64-test

rpm-test: ## the RPM packages: rpmlint, their contents beside Debian's, installation, upgrade and removal
	@tests/deb/run.sh rpm
el9-test: deps-install ## a build with Enterprise Linux 9's compiler and libraries, tests on it, and clang
	@K="$(K)" tests/rpm/el9.sh
# Parses all sources of the programs with $(CC), and writes no file. The server module is left out: it needs PostgreSQL's headers and flags.
syntax:
	@printf '%s\n' $(filter-out $(LEFT_OUT) worker/programs/module/%,$(foreach d,api common ctl supervisor worker,$(call below,$(d),*.c))) | \
		xargs -n 50 $(CC) $(CPPFLAGS) $(filter-out -MMD -MP,$(CFLAGS)) -fsyntax-only
.PHONY: rpm-test el9-test syntax

## Fuzzing
include tests/fuzz/fuzz.mk
