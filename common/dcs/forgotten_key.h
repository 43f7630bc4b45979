/* The fields of a member key that say what a restored DCS has forgotten (X360). Worker and ctl. */
#pragma once
#include <jansson.h>

#include "common/model/cluster.h"

void forgotten_encode(const struct forgotten *f, json_t *member);
struct forgotten forgotten_decode(const json_t *member);
