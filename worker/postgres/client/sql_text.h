/* Quotes text for an SQL statement that cannot have parameters. */
#pragma once
#include "common/core/buf.h"

void sql_add_literal(struct buf *b, const char *text);
void sql_add_ident(struct buf *b, const char *text);
