# The server module pgregent_commits, built with PGXS. The top-level targets module and install-module call this file.
MODULE_big := pgregent_commits
OBJS       := main.o admission.o commit_wait.o gate.o
PGFILEDESC := "pgregent_commits - shows no commit that the synchronous standbys lack"

here        := $(dir $(abspath $(firstword $(MAKEFILE_LIST))))
PG_CPPFLAGS := -I$(here)../../..
PG_CFLAGS   := -Wno-declaration-after-statement
SHLIB_LINK  := -lrt
# Bitcode for JIT would need clang, and no query calls these functions.
override with_llvm := no

PG_CONFIG ?= pg_config
PGXS      := $(shell $(PG_CONFIG) --pgxs)
include $(PGXS)

# The objects are built outside of this folder.
vpath %.c $(here)
$(OBJS): $(here)module.h
