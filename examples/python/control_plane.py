"""A Python service that uses etask. Run each line in a terminal of its own:

    npx etask worker --app examples/python/tasks.ts --queue nodes
    npx etask dashboard --app examples/python/tasks.ts --token secret
    python3 examples/python/control_plane.py http://127.0.0.1:4680/ secret
"""

import sys
import uuid
from datetime import datetime, timedelta, timezone

from etask import Client, TaskFailed

client = Client(*sys.argv[1:3])
minute = timedelta(minutes=1)
run = f"run-{uuid.uuid4().hex[:8]}/"
revision = client.call("tasks.list", prefix=run)["revision"]

# With an id, a request that is sent twice creates one task.
tonight = datetime.now(timezone.utc) + timedelta(hours=8)
for _ in range(2):
    later = client.enqueue("node.reboot", {"node": "node-1"}, id=run + "node-1", at=tonight)
print("tonight:", [task["state"] for task in client.call("tasks.list", prefix=run)["items"]])
print("cancel:", client.cancel(later, reason="postponed")["outcome"])

disks = [{"input": {"device": name}, "id": run + name} for name in ("sda", "sdb", "xyz")]
for disk in client.enqueue_many("disk.check", disks, priority=9):
    try:
        print("check:", client.result(disk, timeout=minute))
    except TaskFailed as failure:
        print("check:", failure.task["error"]["message"])
        client.retry(disk, input={"device": "sdc"})
        print("retry:", client.result(disk, timeout=minute))

now = client.enqueue("node.reboot", {"node": "node-2"}, id=run + "node-2")
client.signal(now, "approved", {"by": "on-call"}, signalId="ticket-1")
print("reboot:", client.result(now, timeout=minute))

# Every change since the start is still there, in order.
states = []
for change in client.watch(run + "xyz", after=revision):
    states.append(change["task"]["state"] if "task" in change else change["kind"])
    if states[-1] in ("succeeded", "removed"):
        break
print("history:", " > ".join(states))
