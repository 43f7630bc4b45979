/* Reads the rules of pg_hba, and tells whom they admit. Pure; the worker and pgregentctl use it. */
#pragma once
#include <jansson.h>
#include <stdbool.h>

#define HBA_FIELDS_MAX 7	  /* type, database, user, address, mask, method, first option */
#define CLIENT_MAP     "pgregent" /* in pg_ident, for the certificate of a node of init */
#define HBA_LISTS      4

/* The keys below postgresql that hold the rules: for all roles, and for each role. */
extern const char *const hba_lists[HBA_LISTS];
extern const char *const hba_ident_lists[HBA_LISTS];

struct hba_field {
	char *text;	     /* of a list: its words, separated by commas */
	bool quoted;	     /* the first word: then it is a name, never a keyword */
	bool has_quotes;     /* in any word */
	const char *written; /* the field in the line, with its quotes */
	int written_len;
};

/* Reads up to the end of the line or a comment, and returns the number of fields. The caller frees
 * *out_texts, which holds their texts. Without memory it is NULL, and no field is read. */
unsigned hba_split(const char *line, struct hba_field out[static HBA_FIELDS_MAX], char **out_texts);
/* The lines of a setting, which is a list or a block of text, as a new array. A continued line is
 * one element. NULL: the setting is empty or no such list, so the agent leaves the file alone. */
json_t *hba_lines(const json_t *setting);
/* Whether two lines have the same words, apart from blanks and comments. */
bool hba_same_rule(const char *a, const char *b);

enum hba_way { HBA_ANY_WAY, HBA_SOCKET, HBA_TCP, HBA_TLS };

struct hba_login {
	enum hba_way way;
	const char *user; /* NULL = unknown */
	const char
		*database;   /* "replication" = physical replication; "" = one that no rule names */
	const char *address; /* the client's; NULL or a host name = unknown */
	bool lacks_password;
	bool by_node_certificate; /* the only thing that it can show over TCP */
};

/* Only PostgreSQL can tell what groups, patterns, host names and included files match. */
enum hba_answer { HBA_NO, HBA_MAYBE, HBA_YES };

enum hba_answer hba_admits(const json_t *lines, const struct hba_login *login);
/* Whether the line is a rule that rejects some TLS connections from that IP address. */
bool hba_rejects_address(const char *line, const char *address);
/* Whether the line is a rule that admits clients of some network without that IP address. */
bool hba_admits_elsewhere(const char *line, const char *address);
/* Whether a file may admit that user to that database from anywhere at all. */
bool hba_lets_in(const char *text, const char *user, const char *database);
