/* What is added to each TLS connection of libmicrohttpd: the certificate for monitoring
 * (MONITORING_NAME), and a response to a browser that asks for the web page without TLS. Api
 * process. */
#pragma once
#include <gnutls/gnutls.h>

struct http_tls;

/* NULL: there is no such certificate, or it cannot be used, which is logged. */
gnutls_certificate_credentials_t tls_session_monitoring_new(const struct http_tls *tls);
/* Counts the reads of all TLS connections that have found no data. */
unsigned tls_session_empty_reads(void);
/* Before the handshake. monitoring may be NULL, and must outlive the session. */
void tls_session_prepare(gnutls_session_t session, gnutls_certificate_credentials_t monitoring);
