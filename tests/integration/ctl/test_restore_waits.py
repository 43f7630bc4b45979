"""pgregentctl restore goes on when a new worker prepares its copy again, as after pgregentctl upgrade. The members are mocks."""
from test_ctl_socket import it  # noqa: F401

TARGET = "0/3000000"
REPEATS = 8  # the responses until the new worker has prepared


class Restore:
    """The member keys of the previous worker still say that the copies are ready."""

    def __init__(self, it, restarts_at):  # noqa: F811
        self.phase, self.restarts_at, self.switches = "preparing", restarts_at, 0
        self.unprepared = REPEATS if restarts_at == "start" else 0
        it.answers.update({(name, "POST", "/pgregent/restore"): self.respond for name in it.mocks})

    def respond(self, body):
        if "switch" in str(body):
            self.switches += 1
            if self.restarts_at == "switch" and self.switches == 1:
                self.unprepared = REPEATS
            if self.unprepared > 0 or self.restarts_at == "always":
                return 409, "n0, which is to lead, has no copy ready"
            self.phase = "restored"
        prepared = None if self.unprepared > 0 else {"stopped_at": "the archive ends before the target", "ended_early": True}
        self.unprepared -= 1
        part = {"state": "ready" if self.phase == "preparing" else "new", "serves": True}
        restore = {"id": 7, "phase": self.phase, "system_id": "1", "member": "n0", "target": TARGET, "backup": "20300101-000000F", "timeline": 1}
        if self.phase == "restored":
            restore.update(data_id=7, data_timeline=2, data_replaced=1, data_member="n0")
        return 200, {"restore": restore, "members": {name: part for name in ("n0", "n1", "n2")}, "prepared": prepared}


def test_the_question_waits_for_the_result_of_the_new_worker(it):  # noqa: F811
    restore = Restore(it, "start")
    code, out, err = it.run("restore", "--to", TARGET, "--force")
    assert code == 0 and restore.switches == 1 and "Warning: the archive ends before the target" in out, out + err


def test_a_refused_switch_is_repeated_when_the_copy_is_ready_again(it):  # noqa: F811
    restore = Restore(it, "switch")
    code, out, err = it.run("restore", "--to", TARGET, "--force")
    assert (code, restore.phase, restore.switches) == (0, "restored", 2), out + err


def test_a_lasting_refusal_is_shown(it):  # noqa: F811
    Restore(it, "always")
    code, out, err = it.run("restore", "--to", TARGET, "--force")
    assert code == 1 and "has no copy ready" in err, out + err
