/* Base64, in which etcd and Consul send keys and values. */
#include "common/core/buf.h"
#include "common/ext/b64.h"
#include "tests/fuzz/lib/fuzz.h"

void fuzz_one(const char *bytes, size_t size, const char *text)
{
	size_t len;
	AUTO_FREE char *decoded = b64_decode(text, &len);
	INVARIANT(decoded != NULL && len <= size * 3 / 4 && decoded[len] == '\0');

	AUTO_FREE char *encoded = b64_encode(bytes, size);
	INVARIANT(encoded != NULL && strlen(encoded) == (size + 2) / 3 * 4);
	AUTO_FREE char *again = b64_decode(encoded, &len);
	INVARIANT(again != NULL && len == size && memcmp(again, bytes, size) == 0);
}
