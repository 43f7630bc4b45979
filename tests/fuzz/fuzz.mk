# Parsers of bytes from outside under libFuzzer: needs clang. `make fuzz SECONDS=600` for longer, for each target.
SECONDS ?= 10
FUZZ_C := tests/fuzz/fuzz_parsers.c $(CORE_SRC) $(MODEL_SRC) $(addprefix worker/programs/files/,pgcontrol.c pgdir.c fs.c tree.c) \
  $(addprefix worker/postgres/,conninfo.c controldata.c sync_names.c waldump.c)
build/fuzz/fuzz_parsers: $(FUZZ_C) $(wildcard common/*/*.h worker/*/*.h)
	@mkdir -p $(@D)/corpus
	@echo "  FUZZ $@"
	@clang -std=gnu17 -g -O1 -I. -D_GNU_SOURCE -DPGREGENT_VERSION='"$(VERSION)"' -fsanitize=fuzzer,address,undefined \
		-fno-sanitize-recover=undefined -o $@ $(FUZZ_C) $(call pkg,--libs jansson)
# The receiving ends of our sockets, one target for each sender: <receiver>_<sender>. System calls that
# would reach other processes or files are stubs.
FUZZ_IPC := $(addprefix build/fuzz/,supervisor_worker supervisor_files supervisor_api supervisor_deadman deadman_supervisor)
FUZZ_CC := clang -std=gnu17 -g -O1 -I. -D_GNU_SOURCE -DPGREGENT_VERSION='"$(VERSION)"' -fsanitize=fuzzer,address,undefined \
  -fno-sanitize-recover=undefined -Dkill=fuzz_kill -Dpidfd_open=fuzz_pidfd_open -Dpidfd_send_signal=fuzz_pidfd_send_signal \
  -Dopen=fuzz_open -Daccess=fuzz_access
FUZZ_SUP_C := $(filter-out supervisor/main.c supervisor/spawn.c supervisor/poll.c,$(wildcard supervisor/*.c)) $(FENCE_SRC) \
  $(filter-out common/core/clock.c common/core/killtree.c common/core/last_fence.c common/core/supervised.c,$(CORE_SRC))
FUZZ_DM_C := $(FENCE_SRC) $(filter common/%,$(FUZZ_SUP_C))
$(filter build/fuzz/supervisor_%,$(FUZZ_IPC)): tests/fuzz/fuzz_ipc_supervisor.c $(FUZZ_SUP_C)
$(filter build/fuzz/deadman_%,$(FUZZ_IPC)): tests/fuzz/fuzz_ipc_deadman.c $(FUZZ_DM_C)
$(FUZZ_IPC): tests/fuzz/fuzz_ipc.c $(wildcard tests/fuzz/*.h common/core/*.h supervisor/*.h supervisor/fence/*.h)
	@mkdir -p $@.corpus
	@echo "  FUZZ $@"
	@$(FUZZ_CC) -DFUZZ_FROM=ROLE_$(shell echo $(lastword $(subst _, ,$@)) | tr a-z A-Z) -o $@ $(filter %.c,$^) -lcap

# The receivers that are helpers. pgregent-files works on real files, in a directory of the fuzzer's own: the
# calls that take a name are wrapped.
FUZZ_HELPERS := $(addprefix build/fuzz/,files_supervisor files_worker api_supervisor api_worker \
  worker_supervisor worker_files worker_api)
FUZZ_HELPER_CC := $(filter-out -Dopen=% -Daccess=%,$(FUZZ_CC)) $(call pkg,--cflags libpq)
FUZZ_WRAP := stat lstat fstatat access faccessat rename renameat2 unlink unlinkat mkdir rmdir chmod opendir fopen \
  readlink symlink scandir open openat realpath mkostemp
FUZZ_INCLUDED := worker/programs/files/main.c api/link_api.c worker/base/link.c # by the target, for what is static in them
FUZZ_CORE_C := $(filter common/%,$(FUZZ_SUP_C)) $(MODEL_SRC)
$(filter build/fuzz/files_%,$(FUZZ_HELPERS)): tests/fuzz/fuzz_ipc_files.c $(FUZZ_CORE_C) common/core/supervised.c \
  $(wildcard worker/programs/files/*.c)
$(filter build/fuzz/files_%,$(FUZZ_HELPERS)): FUZZ_LIBS := $(addprefix -Wl$(comma)--wrap=,$(FUZZ_WRAP))
$(filter build/fuzz/api_%,$(FUZZ_HELPERS)): tests/fuzz/fuzz_ipc_api.c $(FUZZ_CORE_C) common/core/supervised.c common/ext/json.c common/config/value.c \
  common/dcs/decode.c common/dcs/decode_time.c $(addprefix api/,view_pages.c facts.c actions.c settings_rest.c validate_body.c timestamp.c snapshot.c health.c link_api.c)
$(filter build/fuzz/worker_%,$(FUZZ_HELPERS)): tests/fuzz/fuzz_ipc_worker.c $(FUZZ_CORE_C) common/ext/json.c \
  common/dcs/decode.c common/dcs/decode_time.c $(addprefix worker/requests/,requests.c handover_request.c config_change.c) \
  worker/base/supervisor_client.c worker/inbox.c $(wildcard worker/base/*.c)
$(filter-out build/fuzz/files_%,$(FUZZ_HELPERS)): FUZZ_LIBS := $(call pkg,--libs jansson) -lm
$(FUZZ_HELPERS): tests/fuzz/fuzz_ipc.c $(wildcard tests/fuzz/*.h common/core/*.h worker/*.h worker/*/*.h api/*.h)
	@mkdir -p $@.corpus
	@echo "  FUZZ $@"
	@$(FUZZ_HELPER_CC) -DFUZZ_FROM=ROLE_$(shell echo $(lastword $(subst _, ,$@)) | tr a-z A-Z) -o $@ \
		$(filter-out $(FUZZ_INCLUDED),$(filter %.c,$^)) $(FUZZ_LIBS)

FUZZ_ALL := $(notdir $(FUZZ_IPC) $(FUZZ_HELPERS))
fuzz: build/fuzz/fuzz_parsers $(FUZZ_IPC) $(FUZZ_HELPERS)
	@cd build/fuzz && mkdir -p corpus && ln -sfn corpus fuzz_parsers.corpus && for t in fuzz_parsers $(FUZZ_ALL); do \
		./$$t -max_total_time=$(SECONDS) -timeout=5 -max_len=8192 $$(case $$t in fuzz_parsers) ;; *) echo -dict=../../tests/fuzz/fuzz_ipc.dict ;; esac) \
			-print_final_stats=1 $$t.corpus 2>$$t.log || \
			{ tail -40 $$t.log; exit 1; }; \
		echo "$$t: $$(grep number_of_executed_units $$t.log), $$(grep -oE 'cov: [0-9]+' $$t.log | tail -1)"; done
.PHONY: fuzz
