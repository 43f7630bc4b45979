/* Plain scalars of YAML 1.1 as PyYAML's safe loader resolves them. See yaml.h. */
#include "common/core/str.h"
#include "common/ext/yaml.h"

#include <ctype.h>
#include <errno.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "common/ext/yaml_parts.h"

/* "190:20:30". A number that does not fit stays a string, as in the other bases. */
static bool as_base60_int(const char *p, json_int_t *out)
{
	json_int_t v = 0;
	for (;;) {
		json_int_t part = 0;
		size_t len = 0;
		for (; isdigit((unsigned char)*p) || (*p == '_' && v == 0); p++, len++) {
			if (*p != '_' && (__builtin_mul_overflow(part, 10, &part) ||
						 __builtin_add_overflow(part, *p - '0', &part)))
				return false;
		}
		if (len == 0 || (v != 0 && (part > 59 || len > 2)))
			return false;
		if (__builtin_mul_overflow(v, 60, &v) || __builtin_add_overflow(v, part, &v))
			return false;
		if (*p == '\0')
			break;
		if (*p++ != ':')
			return false;
	}
	*out = v;
	return true;
}

/* Integers of YAML 1.1: binary, octal, decimal, hexadecimal, base 60, with underscores. */
static bool as_int(const char *s, json_int_t *out)
{
	const char *p = s;
	bool neg = *p == '-';
	char digits[64];
	size_t n = 0;
	int base = 10;
	if (*p == '-' || *p == '+')
		p++;
	if (p[0] == '0' && p[1] == 'b' && p[2] != '\0' && p[2 + strspn(p + 2, "01_")] == '\0') {
		base = 2;
		p += 2;
	} else if (p[0] == '0' && p[1] == 'x' && p[2] != '\0' &&
		   p[2 + strspn(p + 2, "0123456789abcdefABCDEF_")] == '\0') {
		base = 16;
		p += 2;
	} else if (p[0] == '0' && p[1] != '\0' && p[1 + strspn(p + 1, "01234567_")] == '\0') {
		base = 8;
		p += 1;
	} else if (p[0] >= '1' && p[0] <= '9' && strchr(p, ':') != NULL) {
		if (!as_base60_int(p, out))
			return false;
		*out = neg ? -*out : *out;
		return true;
	} else if (!(strcmp(p, "0") == 0 ||
			   (*p >= '1' && *p <= '9' && p[strspn(p, "0123456789_")] == '\0'))) {
		return false;
	}
	for (; *p != '\0'; p++) {
		if (*p != '_' && n + 1 < sizeof(digits))
			digits[n++] = *p;
	}
	digits[n] = '\0';
	if (n == 0)
		return false;
	errno = 0;
	long long v = strtoll(digits, NULL, base);
	if (errno != 0)
		return false;
	*out = neg ? -v : v;
	return true;
}

/* "190:20:30.15" in base 60; the caller saw the colon. */
static bool as_base60(const char *p, double *out)
{
	double v = 0;
	size_t n = strspn(p, "0123456789_");
	if (!isdigit((unsigned char)*p))
		return false;
	for (bool first = true;; first = false) {
		double part = 0;
		for (size_t i = 0; i < n; i++)
			part = p[i] == '_' ? part : part * 10 + (p[i] - '0');
		if (!first && (n == 0 || n > 2 || part > 59 || memchr(p, '_', n) != NULL))
			return false;
		v = v * 60 + part;
		p += n;
		if (*p != ':')
			break;
		p++;
		n = strspn(p, "0123456789");
	}
	if (*p != '.' || p[1 + strspn(p + 1, "0123456789_")] != '\0')
		return false;
	double step = 0.1;
	for (p++; *p != '\0'; p++) {
		if (*p != '_') {
			v += (*p - '0') * step;
			step /= 10;
		}
	}
	*out = v;
	return true;
}

/* [-+]?digits.digits or .digits without a sign; an exponent needs a sign. */
static bool is_decimal(const char *s)
{
	const char *p = s + (*s == '-' || *s == '+');
	size_t whole = strspn(p, "0123456789_");
	bool begins = whole > 0 ? *p != '_' : p == s && isdigit((unsigned char)p[1]);
	if (p[whole] != '.' || !begins)
		return false;
	p += whole + 1;
	p += strspn(p, "0123456789_");
	if (*p == 'e' || *p == 'E') {
		if ((p[1] != '+' && p[1] != '-') || !isdigit((unsigned char)p[2]))
			return false;
		p += 2 + strspn(p + 2, "0123456789");
	}
	return *p == '\0';
}

static double decimal(const char *s)
{
	char clean[80];
	size_t n = 0;
	for (; *s != '\0' && n + 1 < sizeof(clean); s++) {
		if (*s != '_')
			clean[n++] = *s;
	}
	clean[n] = '\0';
	return strtod(clean, NULL);
}

static bool as_real(const char *s, double *out)
{
	const char *p = s + (*s == '-' || *s == '+');
	static const char *const inf[] = { ".inf", ".Inf", ".INF", NULL };
	static const char *const nan_[] = { ".nan", ".NaN", ".NAN", NULL };
	if (str_among(p, inf)) {
		*out = *s == '-' ? -HUGE_VAL : HUGE_VAL;
		return true;
	}
	if (str_among(s, nan_)) {
		*out = NAN;
		return true;
	}
	if (strchr(p, ':') != NULL) {
		if (!as_base60(p, out))
			return false;
		*out = *s == '-' ? -*out : *out;
		return true;
	}
	if (!is_decimal(s))
		return false;
	*out = decimal(s);
	return true;
}

bool yaml_is_real(const char *text)
{
	double d;
	return as_real(text, &d);
}

json_t *yaml_scalar(const char *text)
{
	static const char *const nulls[] = { "", "~", "null", "Null", "NULL", NULL };
	static const char *const yes[] = { "yes", "Yes", "YES", "on", "On", "ON", "true", "True",
		"TRUE", NULL };
	static const char *const no[] = { "no", "No", "NO", "off", "Off", "OFF", "false", "False",
		"FALSE", NULL };
	json_int_t i;
	double d;
	if (str_among(text, nulls))
		return json_null();
	if (str_among(text, yes))
		return json_true();
	if (str_among(text, no))
		return json_false();
	if (as_int(text, &i))
		return json_integer(i);
	if (as_real(text, &d) && isfinite(d))
		return json_real(d);
	return json_string(text); /* dates keep their text */
}

json_t *yaml_tagged(const char *tag, const char *text)
{
	static const char prefix[] = "tag:yaml.org,2002:";
	json_t *v = yaml_scalar(text);
	bool ok = false;
	double d;
	if (strncmp(tag, prefix, sizeof(prefix) - 1) != 0) {
		json_decref(v);
		return NULL;
	}
	tag += sizeof(prefix) - 1;
	if (strcmp(tag, "str") == 0 || strcmp(tag, "timestamp") == 0) {
		json_decref(v);
		return json_string(text);
	}
	if (strcmp(tag, "int") == 0) {
		ok = json_is_integer(v);
	} else if (strcmp(tag, "bool") == 0) {
		ok = json_is_boolean(v);
	} else if (strcmp(tag, "float") == 0) {
		char *end;
		d = strtod(text, &end);
		ok = json_is_number(v) || (end != text && *end == '\0' && isfinite(d));
		d = json_is_number(v) ? json_number_value(v) : d;
		if (ok) {
			json_decref(v);
			v = json_real(d);
		}
	} else if (strcmp(tag, "null") == 0) {
		json_decref(v);
		return json_null();
	}
	if (!ok) {
		json_decref(v);
		return NULL;
	}
	return v;
}
