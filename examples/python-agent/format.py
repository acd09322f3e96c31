#!/usr/bin/env python3
"""Pretends to format a disk. Serve it with: etask agent --config agent.json"""
import json
import os
import sys

device = json.load(sys.stdin)["device"]
if device == "/dev/sda":
    os.write(3, f"final {device} is mounted\n".encode())
    sys.exit(1)

for percent in (25, 50, 75):
    print(f"writing inode tables: {percent}%")
    os.write(3, f"progress {percent}\n".encode())

print(json.dumps({"formatted": device}))
