/* CRC-32C, the checksum of pg_control and of WAL records. Run by pgregent-files. */
#pragma once
#include <stddef.h>
#include <stdint.h>

/* Returns the checksum of the bytes so far and these. The first call passes 0 as crc. */
uint32_t crc32c(uint32_t crc, const void *bytes, size_t len);
