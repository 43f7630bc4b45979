/* YAML documents, as configuration files and `pgregentctl edit-config` give them. */
#include "common/ext/yaml.h"
#include "tests/fuzz/lib/fuzz.h"

#define TEXT_MAX_BYTES (1 << 20)

/* edit-config writes the configuration as YAML and stores what it reads back. */
static void check_round_trip(const json_t *value)
{
	struct err err = ERR_INIT;
	AUTO(buf) written = BUF_INIT(TEXT_MAX_BYTES);
	if (!yaml_write(value, &written))
		return;
	json_auto_t *again = yaml_read(buf_str(&written), written.len, &err);
	INVARIANT(json_equal(value, again));
}

void fuzz_one(const char *bytes, size_t size, const char *text)
{
	static const char *const text_keys[] = { "password", NULL };
	struct err err = ERR_INIT;
	AUTO(buf) notes = BUF_INIT(TEXT_MAX_BYTES);
	json_auto_t *lines = json_object();
	struct yaml_source want = { .text_keys = text_keys, .lines = lines, .notes = &notes };
	json_auto_t *value = yaml_read_source(bytes, size, &want, &err);
	(void)text;
	if (value != NULL)
		check_round_trip(value);
	else
		INVARIANT(err.code != ERR_OK && err.text[0] != '\0');
}
