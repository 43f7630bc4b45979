/* PATRONI_* variables as a configuration tree. Worker, api and pgregentctl use it. */
#pragma once
#include <jansson.h>
#include <stdbool.h>

#include "common/core/buf.h"

/* The tree of an environment block ("NAME=value" texts, ended with NULL). New reference. */
json_t *env_tree(char **environ_block);
/* Adds a line for each login variable of etcd that env_tree did not put into its result, tree. */
void env_note_unused(char **environ_block, const json_t *tree, struct buf *notes);
/* Is this entry a PATRONI_* variable that sets something of ours? Scripts do not see those. */
bool env_is_setting(const char *entry);
/* Set "a.b.c"; takes v. */
void env_set(json_t *tree, const char *path, json_t *v);
/* A variable of a store without PATRONI_ before it: ETCD3_HOSTS. users: name and password of etcd,
 * which count once its section is there. */
void env_set_store(json_t *tree, const char *name, const char *value, bool users);
