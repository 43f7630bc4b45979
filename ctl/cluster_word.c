/* See cluster_word.h. */
#include "ctl/cluster_word.h"

#include <string.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/ext/stop_keys.h"
#include "ctl/access/groups.h"
#include "ctl/access/source.h"
#include "ctl/terminal/fail.h"

static bool exists_in_dcs(struct ctl *c, const char *scope)
{
	struct view v;
	groups_read(c, scope, &v);
	bool exists = v.config != NULL || v.c->init_present ||
		      json_array_size(json_object_get(v.doc, "members")) > 0;
	source_done(&v);
	return exists;
}

void cluster_word_complete(struct ctl *c, struct args *a, unsigned trailing)
{
	static char scope[LIMIT_NAME];
	const char *first = a->word_count > trailing ? a->words[0] : NULL;
	struct view v;
	if (first != NULL && source_may_be_cluster(c, first))
		return;
	const char *usual = source_scope(c, NULL);
	if (first != NULL && (str_eq(first, usual) || (c->store && exists_in_dcs(c, first))))
		return;
	groups_read(c, usual, &v);
	/* A mistyped cluster must not turn the words after it into members of this one. */
	if (first != NULL && member_find(&v, first) == NULL && !stop_names_member(v.config, first))
		fail("%s is neither a cluster%s nor a member of cluster %s", first,
			c->store ? "" : " on this host", v.scope);
	put_copy(scope, sizeof(scope), v.scope);
	source_done(&v);
	if (a->word_count == ARGS_WORDS_MAX)
		fail_usage("More than %d arguments.", ARGS_WORDS_MAX - 1);
	memmove(a->words + 1, a->words, a->word_count++ * sizeof(a->words[0]));
	a->words[0] = scope;
}
