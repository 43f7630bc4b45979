/* pg_control read natively, with its CRC-32C. Run by pgregent-files; the layout is that of 64-bit
 * builds of PostgreSQL 12 to 19 in the byte order of this machine. Other versions are reported as
 * such, never guessed at. */
#pragma once
#include <stddef.h>
#include <stdint.h>

#include "common/core/err.h"
#include "common/model/pgstate.h"

/* out->valid says whether it can be relied on, out->fault why not. read_at_ms is the caller's. */
void pgcontrol_parse(const void *bytes, size_t len, struct pg_control *out);
/* Catalog version, which stands at the same place in every version; 0 = cannot be read. */
uint32_t pgcontrol_catalog(int dir_fd);
/* Reads <data_dir>/global/pg_control; a torn read is tried again a few times. */
void pgcontrol_read(int dir_fd, struct pg_control *out);
