/* Replaces all other files of this folder in a build without ZooKeeper's C client (ZOOKEEPER=0). */
#include "common/dcs/zookeeper/backend.h"

static const char missing[] =
	"this pgregent was built without ZooKeeper's C client: install the client with its header zookeeper/zookeeper.h (Debian: libzookeeper-st-dev) and build pgregent again";

const struct dcs_ops dcs_zookeeper = { .name = "zookeeper", .missing = missing };
const struct dcs_ops dcs_exhibitor = { .name = "exhibitor", .missing = missing };
