/* libcurl, opened at the first call: it brings 30 libraries and 6 MiB, and most runs of this tool
 * end without TLS. These are its own functions by name, linked into pgregentctl and
 * pgregent-backup instead of the library. */
#define CURL_DISABLE_TYPECHECK
#define curl_url_get curl_url_get_declared /* its first argument is const in newer versions */
#include <curl/curl.h>
#undef curl_url_get
#include <stdarg.h>

#define LIBRARY	   "libcurl.so.4"
#define IF_MISSING "This needs libcurl"
#include "ctl/access/forward.h"

#undef curl_easy_setopt
#undef curl_easy_getinfo
#undef curl_multi_setopt
#undef curl_share_setopt

/* One more argument, a number or a pointer of the width of a register. */
#define FORWARD_OPTION(result, name, handle, option)                                               \
	result name(handle h, option o, ...)                                                       \
	{                                                                                          \
		static __typeof__(&name) real;                                                     \
		va_list ap;                                                                        \
		if (real == NULL)                                                                  \
			load(#name, &real);                                                        \
		va_start(ap, o);                                                                   \
		void *value = va_arg(ap, void *);                                                  \
		va_end(ap);                                                                        \
		return real(h, o, value);                                                          \
	}

FORWARD(CURLcode, curl_global_init, (long flags), (flags))
FORWARD(void, curl_free, (void *p), (p))
FORWARD(struct curl_slist *, curl_slist_append, (struct curl_slist * l, const char *s), (l, s))
FORWARD(void, curl_slist_free_all, (struct curl_slist * l), (l))

FORWARD(CURL *, curl_easy_init, (void), ())
FORWARD(void, curl_easy_cleanup, (CURL * h), (h))
FORWARD(const char *, curl_easy_strerror, (CURLcode c), (c))
FORWARD_OPTION(CURLcode, curl_easy_setopt, CURL *, CURLoption)
FORWARD_OPTION(CURLcode, curl_easy_getinfo, CURL *, CURLINFO)

FORWARD(CURLM *, curl_multi_init, (void), ())
FORWARD(CURLMcode, curl_multi_cleanup, (CURLM * m), (m))
FORWARD(CURLMcode, curl_multi_add_handle, (CURLM * m, CURL *h), (m, h))
FORWARD(CURLMcode, curl_multi_remove_handle, (CURLM * m, CURL *h), (m, h))
FORWARD(CURLMcode, curl_multi_socket_action, (CURLM * m, curl_socket_t s, int ev, int *n),
	(m, s, ev, n))
FORWARD(CURLMsg *, curl_multi_info_read, (CURLM * m, int *left), (m, left))
FORWARD(const char *, curl_multi_strerror, (CURLMcode c), (c))
FORWARD_OPTION(CURLMcode, curl_multi_setopt, CURLM *, CURLMoption)

FORWARD(CURLSH *, curl_share_init, (void), ())
FORWARD(CURLSHcode, curl_share_cleanup, (CURLSH * s), (s))
FORWARD_OPTION(CURLSHcode, curl_share_setopt, CURLSH *, CURLSHoption)

FORWARD(CURLU *, curl_url, (void), ())
FORWARD(void, curl_url_cleanup, (CURLU * u), (u))
CURLUcode curl_url_get(const CURLU *u, CURLUPart part, char **text, unsigned flags);
FORWARD(CURLUcode, curl_url_get, (const CURLU *u, CURLUPart part, char **text, unsigned flags),
	(u, part, text, flags))
FORWARD(CURLUcode, curl_url_set, (CURLU * u, CURLUPart part, const char *text, unsigned flags),
	(u, part, text, flags))
