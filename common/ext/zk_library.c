/* See zk_library.h. */
#include "common/ext/zk_library.h"

#include "common/ext/library.h"

struct zk_library zk;

static const struct library library = {
	.file = "libzookeeper_st.so.2",
	.if_missing =
		"ZooKeeper's client library is needed (Debian: apt-get install libzookeeper-st2)",
	.if_too_old = ": 3.5 or newer is needed",
};

static const struct library_symbol symbols[] = {
#define ZK_ROW(name) { #name, &zk.name },
	ZK_SYMBOLS(ZK_ROW)
#undef ZK_ROW
};

enum err_code zk_library_open(struct err *err)
{
	static bool ready;
	if (ready)
		return ERR_OK;
	enum err_code loaded = library_load(&library, symbols, ARRAY_LEN(symbols), err);
	if (loaded != ERR_OK)
		return loaded;
	zk.zoo_set_debug_level(0); /* it would write to the standard error output */
	ready = true;
	return ERR_OK;
}
