"""Implements proto/README.md, to test that such agents keep working.

It needs grpcio and the stubs of agent.proto, and uses etcd's JSON gateway.

python3 foreign-agent.py http://127.0.0.1:2379 NAMESPACE NAME
"""
import base64
import json
import os
import secrets
import socket
import sys
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import agent_pb2 as messages
import agent_pb2_grpc as services
import grpc

ETCD, NAMESPACE, NAME = sys.argv[1:]
INCARNATION = secrets.token_hex(8)
TTL_S = 5
CALLS_MAX = 4


def format_disk(disk, stop):
    if stop.wait(disk["seconds"]):  # the work
        raise RuntimeError("The format was stopped.")
    return f"{disk['device']} is formatted"


METHODS = {"disk.format": format_disk}


class Agent(services.AgentServicer):
    def __init__(self):
        self.lock = threading.Lock()
        self.running = {}  # by task: its fence, and the event that stops it
        self.fences = {}  # by task, of the last 10,000

    def refusal(self, call):
        status = grpc.StatusCode
        if call.protocol != 1:
            return status.FAILED_PRECONDITION, "AGENT_PROTOCOL"
        if call.incarnation not in ("", INCARNATION):
            return status.FAILED_PRECONDITION, "AGENT_RESTARTED"
        if call.method not in METHODS:
            return status.UNIMPLEMENTED, "AGENT_METHOD_UNKNOWN"
        if call.fence < self.fences.get(call.task, 0):
            return status.ABORTED, "ATTEMPT_STALE"
        if call.task in self.running or len(self.running) >= CALLS_MAX:
            return status.RESOURCE_EXHAUSTED, "AGENT_BUSY"
        return None

    def Call(self, call, context):
        stop = threading.Event()
        with self.lock:
            if refusal := self.refusal(call):
                context.set_trailing_metadata([("etask-code", refusal[1])])
                context.abort(*refusal)
            self.running[call.task] = (call.fence, stop)
            self.fences[call.task] = call.fence
            if len(self.fences) > 10_000:
                del self.fences[next(iter(self.fences))]
        context.add_callback(stop.set)  # the stream was cancelled
        try:
            yield messages.CallEvent(accepted=messages.Accepted())
            result = METHODS[call.method](json.loads(call.input or "null"), stop)
            event = messages.CallEvent(result=messages.Result(output=json.dumps(result).encode()))
        except Exception as error:
            failure = messages.Failure(name=type(error).__name__, message=str(error))
            event = messages.CallEvent(failure=failure)
        finally:
            with self.lock:
                del self.running[call.task]
        yield event

    def Cancel(self, request, _context):
        fence, stop = self.running.get(request.task, (None, None))
        if fence == request.fence:
            stop.set()
        return messages.CancelResponse(found=fence == request.fence)

    def Health(self, _request, _context):
        return messages.HealthResponse(
            protocol=1, incarnation=INCARNATION, serving=True, running=len(self.running)
        )


def etcd(path, body):
    with urllib.request.urlopen(f"{ETCD}/v3/{path}", json.dumps(body).encode(), 2) as answer:
        return json.load(answer)


def register(address):
    """Returns the lease of the agent's key, or None while another agent has the name."""
    record = {
        "v": 1, "protocol": 1, "incarnation": INCARNATION, "address": address, "tls": False,
        "labels": {}, "methods": list(METHODS), "version": "1.0", "host": socket.gethostname(),
        "pid": os.getpid(), "startedAt": int(time.time() * 1000), "ttlMs": TTL_S * 1000,
    }
    key, value = (
        base64.b64encode(text.encode()).decode()
        for text in (f"{NAMESPACE}/agent/{NAME}", json.dumps(record))
    )
    lease = etcd("lease/grant", {"TTL": TTL_S})["ID"]
    absent = {"key": key, "target": "CREATE", "create_revision": 0}
    put = {"request_put": {"key": key, "value": value, "lease": lease}}
    answer = etcd("kv/txn", {"compare": [absent], "success": [put]})
    return lease if answer.get("succeeded") else None


# More threads than calls, so that Health and Cancel are always answered.
server = grpc.server(ThreadPoolExecutor(2 * CALLS_MAX))
services.add_AgentServicer_to_server(Agent(), server)
address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
server.start()

lease = None
while True:
    try:
        if not lease or "TTL" not in etcd("lease/keepalive", {"ID": lease})["result"]:
            lease = register(address)
    except (OSError, KeyError) as error:
        print(f"etcd did not answer: {error}", file=sys.stderr)
    time.sleep(TTL_S / 5)
