/* How the roles of pgregentctl create-app are recognized in the catalog. */
#pragma once

/* The role's comment. It begins with this text. */
#define APP_COMMENT "created by pgregentctl create-app"
/* A role with CREATEROLE can write that comment too. But only a superuser can give a role a setting
 * that PostgreSQL does not know, and neither the role nor its administrator can reset one. */
#define APP_SETTING "pgregentctl.application"
