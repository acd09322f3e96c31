"""The methods of a node, which `etask agent --config agent.json` runs.

The machine is simulated by a folder: a disk is a file, and a reboot stops the agent.
"""
import json
import os
import signal
import sys
import time
from pathlib import Path

MACHINE = Path(os.environ["TMPDIR"], os.environ["ETASK_AGENT"])


def record(event):
    with open(MACHINE / "journal", "a") as journal:
        journal.write(event + "\n")


def process_disk(verb, device):
    def abort(*_):
        record(f"aborts the {verb} of {device}")
        sys.exit(1)

    signal.signal(signal.SIGTERM, abort)
    record(f"starts to {verb} {device}")
    for percent in range(10, 101, 10):
        time.sleep(0.02)
        os.write(3, f"progress {percent}\n".encode())
        # The run stalls a disk to let something happen in the middle of the work.
        while percent == 50 and (MACHINE / f"{device}.stalled").exists():
            time.sleep(0.02)


def restart(event, within):
    os.write(3, f"reboot {within}\n".encode())
    if not os.read(3, 3):
        sys.exit("The agent did not confirm the announcement.")
    record(event)
    os.kill(int((MACHINE / "agent.pid").read_text()), signal.SIGTERM)  # systemctl reboot


def format_disk(request):
    process_disk("format", request["device"])
    (MACHINE / request["device"]).write_text("formatted")
    return f"{request['device']} is formatted"


def upgrade(request):
    restart(f"upgrades to {request['version']}", "5m")
    return request["version"]


def reboot(_request):
    # The run should not wait a quarter of an hour for a node that it has broken.
    restart("reboots", "2s" if (MACHINE / "broken").exists() else "15m")


METHODS = {
    "disk.format": format_disk,
    "disk.scrub": lambda request: process_disk("scrub", request["device"]),
    "disk.check": lambda request: "healthy",
    "node.check": lambda request: "healthy",
    "node.upgrade": upgrade,
    "node.reboot": reboot,
}

print(json.dumps(METHODS[os.environ["ETASK_METHOD"]](json.load(sys.stdin))))
