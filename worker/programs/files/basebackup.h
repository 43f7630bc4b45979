/* Keeps pg_basebackup in the directory in which it has begun. It opens each file by its path, and
 * empties that path if it fails. So it would overwrite and then delete the data on a disk that is
 * mounted while it runs. Run by pgregent-files. */
#pragma once

/* pgregent-files --basebackup PROGRAM ARGUMENTS...: executes the program, with a --pgdata that
 * names an open descriptor of the directory. Returns only after an error. */
int basebackup_main(char **argv);
/* pg_basebackup gives the source's group access only to the directories that it creates. This
 * passes it on to the data directory, which was created for it. */
void basebackup_adopt_mode(const char *data_dir);
