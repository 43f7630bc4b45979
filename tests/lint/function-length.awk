#!/usr/bin/awk -f
# Functions of more than 60 lines in the files given: file, name, lines; status 1 when there is one. Tables, flat switches and sequences of
# steps read better in one piece: those are named here.
BEGIN {
	split("seq_archive_step seq_bootstrap_step seq_clone_step seq_promote_step seq_rewind_step seq_start_step " \
		"seq_stop_step write_step rewind_step rule_after_demotion task_start requests_message probe_sql word_set set_options " \
		"one_action read_setting view_build test_adopt_judge test_auth test_check test_compare test_compute test_dynamic test_errors " \
		"test_meaning test_regain test_requests test_restart test_switchover test_types test_unknown", names, " ")
	for (i in names)
		flat[names[i]] = 1
}
FNR == 1 { begin = 0; name = "" }
/^[A-Za-z_].*\(/ && !begin {
	name = $0
	sub(/\(.*/, "", name)
	sub(/.*[^A-Za-z0-9_]/, "", name)
}
/^\{$/ { begin = FNR }
/^\}$/ && begin {
	if (FNR - begin - 1 > 60 && !(name in flat)) {
		printf "%s: %s has %d lines\n", FILENAME, name, FNR - begin - 1
		bad = 1
	}
	begin = 0
}
END { exit bad }
