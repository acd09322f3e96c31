"""A client for etask's HTTP API. Copy this file; it needs only Python 3.9's standard library.

    client = Client("http://127.0.0.1:4680/", token)
    task_id = client.enqueue("disk.format", {"device": "sdb"}, id="node-7/sdb")
    print(client.result(task_id, timeout=600))

Options have the names of the API, such as idPrefix. Write in_ for the option "in". A datetime needs
a time zone. A timedelta, or a text such as "5m", is a duration; a bare number is milliseconds.
"""

import http.client
import json
import time
import urllib.error
import urllib.request
from datetime import datetime, timedelta

POLL_SECONDS = 30


class EtaskError(Exception):
    """The server refused a request. `code` is one of etask's error codes."""

    def __init__(self, status, body):
        super().__init__(f"{body['code']}: {body['message']}")
        self.status, self.code, self.body = status, body["code"], body


class TaskFailed(Exception):
    """The task failed, was cancelled or expired. `task` has the details."""

    def __init__(self, task):
        error = task.get("error")
        cause = f": {error['name']}: {error['message']}" if error else ""
        super().__init__(f"Task {task['id']} ended as {task['state']}{cause}")
        self.task = task


class Client:
    def __init__(self, url, token=None, patience=60):
        """Requests that are safe to repeat are repeated for `patience` seconds of an outage."""
        self._url = url.split("#")[0].rstrip("/") + "/api/"
        self._headers = {"Content-Type": "application/json"}
        if token:
            self._headers["Authorization"] = f"Bearer {token}"
        self._patience = patience

    def enqueue(self, name, input=None, **options):
        """Returns the task's id. With `id`, the task is created once, however often this is sent."""
        fields = {"name": name, **_given(input=input), **options}
        return self._send("tasks.enqueue", fields, repeat=bool(options.get("id")))["id"]

    def enqueue_many(self, name, items, **options):
        """Each item is a dict with "input" and its own options. Returns the ids in order."""
        items = list(items)
        fields = {"name": name, "items": items, **options}
        answer = self._send("tasks.enqueueMany", fields, repeat=all(each.get("id") for each in items))
        return [each["id"] for each in answer["items"]]

    def get(self, id):
        return self._send("tasks.get", {"id": id}, repeat=True)

    def result(self, id, timeout=None):
        """Waits for the task's result, at most `timeout` seconds. Raises TaskFailed, TimeoutError."""
        end = float("inf") if timeout is None else time.monotonic() + timeout
        while True:
            wait = timedelta(seconds=max(0.001, min(POLL_SECONDS, end - time.monotonic())))
            task = self._send("tasks.wait", {"id": id, "timeout": wait}, repeat=True)
            if task["state"] == "succeeded":
                return task.get("result")
            if task["state"] in ("failed", "cancelled", "expired"):
                raise TaskFailed(task)
            if time.monotonic() >= end:
                raise TimeoutError(f"Task {id} is still {task['state']}. It continues.")

    def cancel(self, id, **options):
        return self._send("tasks.cancel", {"id": id, **options}, repeat=True)

    def retry(self, id, **change):
        return self.call("tasks.retry", id=id, **change)

    def signal(self, id, signal, value=None, **options):
        """With `signalId`, the signal counts once, however often it is sent."""
        fields = {"id": id, "signal": signal, **_given(value=value), **options}
        return self._send("tasks.signal", fields, repeat=bool(options.get("signalId")))

    def ask(self, id, signal, value=None, **options):
        """Sends a signal and returns its answer. With `signalId`, it is safe to repeat."""
        fields = {"id": id, "signal": signal, **_given(value=value), **options}
        return self._send("tasks.ask", fields, repeat=bool(options.get("signalId"))).get("answer")

    def watch(self, prefix, after):
        """Yields every change after a revision, such as that of a "tasks.list", without end.

        To resume later, pass the "resumeAfter" of the last change that you have handled.
        """
        while True:
            fields = {"prefix": prefix, "after": after, "timeout": timedelta(seconds=POLL_SECONDS)}
            page = self._send("tasks.changes", fields, repeat=True)
            yield from page["changes"]
            after = page["after"]

    def call(self, operation, /, **fields):
        """Performs any operation of api/openapi.json, once."""
        return self._send(operation, fields, repeat=False)

    def _send(self, operation, fields, repeat):
        named = {name.rstrip("_"): value for name, value in fields.items()}
        body = json.dumps(named, default=_to_json, allow_nan=False).encode()
        request = urllib.request.Request(self._url + operation, body, self._headers)
        down_since = None
        while True:
            try:
                return _answer(request)
            except (EtaskError, OSError, http.client.HTTPException) as error:
                down_since = down_since or time.monotonic()
                down_for = time.monotonic() - down_since
                passes = getattr(error, "status", 503) in (429, 502, 503, 504)
                if not (repeat and passes and down_for < self._patience):
                    raise
                time.sleep(min(2, 0.1 + down_for / 2))


def _answer(request):
    try:
        # Longer than the longest wait that the server accepts.
        with urllib.request.urlopen(request, timeout=310) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        try:
            raise EtaskError(error.code, json.load(error)) from None
        except (ValueError, KeyError, TypeError):
            raise EtaskError(error.code, {"code": "HTTP", "message": str(error)}) from None


def _given(**fields):
    return {name: value for name, value in fields.items() if value is not None}


def _to_json(value):
    if isinstance(value, timedelta):
        return round(value / timedelta(milliseconds=1))
    if isinstance(value, datetime) and value.tzinfo:
        return value.isoformat(timespec="milliseconds")
    raise TypeError(f"{value!r} cannot be sent as JSON. A datetime needs a time zone.")
