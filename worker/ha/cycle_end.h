/* The last part of every HA cycle. */
#pragma once
#include "worker/ha/base/base.h"

bool finish_cycle(struct step *s);
