"""A member whose restore_command can block, as on a dead network mount."""
import json
import os

from members.cluster import Member


class ArchiveMember(Member):
    """Its restore_command finds nothing, and blocks while the file `block` exists. n1 comes first in a leader race."""
    setting, command = "restore_command", "while [ -e {block} ] && [ -e standby.signal ]; do sleep 0.1; done; exit 1"

    def __init__(self, cluster, name):
        super().__init__(cluster, name, tags={"failover_priority": 2} if name == "n1" else None)
        self.block = os.path.join(cluster.base, name + ".block")
        line = "  recovery_conf: {%s: %s}\n" % (self.setting, json.dumps(self.command.format(block=self.block)))
        with open(self.yml) as f:
            text = f.read()
        with open(self.yml, "w") as f:
            f.write(text.replace("  parameters:\n", line + "  parameters:\n", 1))
