/* What pgregentctl ui and the REST API share about the login of the web page. */
#pragma once

#define WEB_LOGIN_DEFAULT_S 3600
#define WEB_LOGIN_MAX_S	    86400
