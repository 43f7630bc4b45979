/* The two tables that the ZooKeeper backend exports. This header needs no header of ZooKeeper's C
 * client, because a build without that client defines the tables in absent.c. */
#pragma once
#include "common/dcs/dcs.h"

extern const struct dcs_ops dcs_zookeeper, dcs_exhibitor;
