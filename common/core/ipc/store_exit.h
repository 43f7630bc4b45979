/* The exit status by which pgregent-store asks the supervisor to stop the agent: the node has left
 * its cluster. */
#pragma once

#define STORE_EXIT_LEFT 3
