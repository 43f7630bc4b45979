# Fuzz targets: each tests/fuzz/fuzz_NAME.c becomes a program that has its inputs in tests/fuzz/corpus/NAME. See README.md.
FUZZ_BIN := $(patsubst %.c,$(B)/%,$(wildcard tests/fuzz/fuzz_*.c))
FUZZ_LIB := $(B)/tests/fuzz/lib
FUZZ_A   := $(SUP_A) $(FENCE_A) $(API_A) $(FILES_A) $(HEARTBEAT_A) $(A_WORKER)

$(patsubst %,%.linked.o,$(filter $(B)/tests/fuzz/fuzz_ipc_%,$(FUZZ_BIN))): $(FUZZ_LIB)/conversation.o
$(patsubst %,%.linked.o,$(filter $(B)/tests/fuzz/fuzz_dcs_%,$(FUZZ_BIN))): $(FUZZ_LIB)/dcs_script.o
$(B)/tests/fuzz/fuzz_report_logs.linked.o: $(B)/ctl/commands/report/rows.o $(B)/ctl/commands/report/log_formats.o

# A target and the product are linked first, without libFuzzer, whose own calls must not be wrapped. The first definition of a
# function is used: that of the target, then that of the sandbox, then the product's. Each __wrap_NAME among them gets its --wrap.
$(FUZZ_BIN:%=%.linked.o): %.linked.o: %.o $(FUZZ_LIB)/fuzz.o $(FUZZ_LIB)/sandbox.o $(FUZZ_A)
	@$(LD) -r -o $@ --allow-multiple-definition $$(nm --defined-only $(filter %.o,$^) | sed -n 's/.* T __wrap_/--wrap=/p') \
		$(filter %.o,$^) --start-group $(FUZZ_A) --end-group
$(FUZZ_BIN): %: %.linked.o $(if $(LIBFUZZER),,$(FUZZ_LIB)/replay.o)
	$(call link,$^,$(LIBS_EXT) $(LIBS_PQ) $(LIBS_MHD) $(LIBS_NETTLE) $(LIBS_CAP) -lm)

# A release build is no use here: it has no sanitizers, and _FORTIFY_SOURCE renames calls that the sandbox wraps.
fuzz-bins: $(if $(filter build/release,$(B)),,$(FUZZ_BIN))
	@$(if $(filter build/release,$(B)),$(MAKE) --no-print-directory SAN=1 fuzz-bins,:)

fuzz-corpus: fuzz-bins ## run each fuzz target on its committed inputs
	@tests/fuzz/run.sh replay build/san $(TARGETS)

SECONDS ?= 10
fuzz: ## search for new failing inputs with libFuzzer; SECONDS= for each target, TARGETS= for some of them
	@tests/deps-install.sh clang libclang-rt-dev
	@$(MAKE) --no-print-directory LIBFUZZER=1 fuzz-bins
	@FUZZ_SECONDS=$(SECONDS) tests/fuzz/run.sh search build/fuzz $(TARGETS)

.PHONY: fuzz fuzz-bins fuzz-corpus
