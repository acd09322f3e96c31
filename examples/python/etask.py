"""A client for etask's HTTP API. Copy this file; it needs only Python 3.9's standard library.

    client = Client("http://127.0.0.1:4680/", token)
    task_id = client.enqueue("disk.format", {"device": "sdb"}, id="ticket-4711/format")
    print(task_id.created, client.result(task_id, timeout=timedelta(minutes=10)))

Options have the names of the API, such as idPrefix. Write in_ for the option "in". A datetime needs
a time zone. Every duration is a timedelta.
"""

import http.client
import json
import math
import time
import urllib.error
import urllib.request
import warnings
from datetime import datetime, timedelta

POLL_SECONDS = 30
# Longer than the longest wait that the server accepts.
REQUEST_SECONDS = 310
# How long an answer that the server sends at a deadline may take to arrive.
TRANSIT_SECONDS = 0.5

# The options that take a duration.
DURATIONS = {
    "catchUp", "debounce.maxWait", "debounce.wait", "every", "expiresIn", "for", "grace", "in",
    "jitter", "retention", "retention.failed", "retention.succeeded", "retry.delay", "retry.max",
    "since", "throttle.per", "timeout", "timeout.hard", "timeout.soft", "totalTimeout", "until",
    "wait",
}


class TaskId(str):
    """The id of an enqueued task. `created` is False if the task existed already.

    That includes a task that the same call created before an outage made it repeat the request.
    """

    created: bool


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
    def __init__(self, url, token=None, patience=timedelta(minutes=1)):
        """Requests that are safe to repeat are repeated during an outage, for `patience`."""
        self._url = url.split("#")[0].rstrip("/") + "/api/"
        self._headers = {"Content-Type": "application/json"}
        if token:
            self._headers["Authorization"] = f"Bearer {token}"
        self._patience = _seconds("patience", patience)

    def enqueue(self, name, input=None, **options):
        """Returns a TaskId. With `id`, the task is created once, however often this is sent."""
        fields = {"name": name, **_given(input=input), **options}
        answer = self._send("tasks.enqueue", fields, repeat=bool(options.get("id")))
        _warn(answer)
        return _task_id(answer)

    def enqueue_many(self, name, items, **options):
        """Takes up to 10,000 dicts, each with "input" and options. Returns TaskIds in order."""
        items = list(items)
        fields = {"name": name, "items": items, **options}
        answer = self._send("tasks.enqueueMany", fields, repeat=all(each.get("id") for each in items))
        _warn(answer)
        return [_task_id(each) for each in answer["items"]]

    def get(self, id):
        return self._send("tasks.get", {"id": id}, repeat=True)

    def tasks(self, **filters):
        """Yields all tasks that match, such as those with tag="tenant:acme", page by page."""
        while True:
            page = self._send("tasks.list", filters, repeat=True)
            yield from page["items"]
            if "cursor" not in page:
                return
            filters["cursor"] = page["cursor"]

    def result(self, id, timeout=None):
        """Returns the task's result. Raises TaskFailed, or TimeoutError, also during an outage."""
        end = math.inf if timeout is None else time.monotonic() + _seconds("timeout", timeout)
        while True:
            task = self._repeat(lambda: self._wait(id, end), end)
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

    def watch(self, prefix="", after=None, **filters):
        """Yields every change after a revision, such as that of a "tasks.list", without end.

        The filters are tag and roots. Without `after`, it starts at its first request.
        To resume later, pass the "resumeAfter" of the last change that you have handled.
        """
        while True:
            fields = {"prefix": prefix, "after": after, "timeout": timedelta(seconds=POLL_SECONDS)}
            page = self._send("tasks.changes", {**fields, **filters}, repeat=True)
            yield from page["changes"]
            after = page["after"]

    def call(self, operation, /, **fields):
        """Performs any operation of api/openapi.json, once."""
        return self._send(operation, fields, repeat=False)

    def _wait(self, id, end):
        left = max(0.001, end - time.monotonic())
        request = self._request(
            "tasks.wait", {"id": id, "timeout": timedelta(seconds=min(POLL_SECONDS, left))}
        )
        return _answer(request, min(REQUEST_SECONDS, left + TRANSIT_SECONDS))

    def _send(self, operation, fields, repeat):
        request = self._request(operation, fields)
        return self._repeat(lambda: _answer(request)) if repeat else _answer(request)

    def _request(self, operation, fields):
        body = json.dumps(_options(fields), default=_to_json, allow_nan=False).encode()
        return urllib.request.Request(self._url + operation, body, self._headers)

    def _repeat(self, send, end=math.inf):
        down_since = None
        while True:
            try:
                return send()
            except (EtaskError, OSError, http.client.HTTPException) as error:
                if getattr(error, "status", 503) not in (429, 502, 503, 504):
                    raise
                now = time.monotonic()
                if now >= end:
                    raise TimeoutError(f"The server did not answer in time: {error}") from error
                down_since = down_since or now
                if now - down_since >= self._patience:
                    raise
                time.sleep(min(2, 0.1 + (now - down_since) / 2, end - now))


def _answer(request, seconds=REQUEST_SECONDS):
    try:
        with urllib.request.urlopen(request, timeout=seconds) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        try:
            raise EtaskError(error.code, json.load(error)) from None
        except (ValueError, KeyError, TypeError):
            raise EtaskError(error.code, {"code": "HTTP", "message": str(error)}) from None


def _warn(answer):
    if "warning" in answer:
        warnings.warn(answer["warning"], stacklevel=3)


def _task_id(receipt):
    task_id = TaskId(receipt["id"])
    task_id.created = receipt["created"]
    return task_id


def _options(fields):
    """Gives options the names of the API, and refuses bare numbers. Payloads stay as they are."""
    if isinstance(fields, list):
        return [_options(each) for each in fields]
    if not isinstance(fields, dict):
        return fields
    named = {name.rstrip("_"): value for name, value in fields.items()}
    for path in DURATIONS:
        name, _, member = path.partition(".")
        value = named.get(name)
        if member:
            value = value.get(member) if isinstance(value, dict) else None
        if type(value) in (int, float):
            raise _not_a_duration(path, value)
    for name in named.keys() & {"items", "change", "filter"}:
        named[name] = _options(named[name])
    return named


def _seconds(name, duration):
    if not isinstance(duration, timedelta):
        raise _not_a_duration(name, duration)
    return duration.total_seconds()


def _not_a_duration(name, value):
    return TypeError(f"{name} must be a timedelta, such as timedelta(seconds=30); got {value!r}.")


def _given(**fields):
    return {name: value for name, value in fields.items() if value is not None}


def _to_json(value):
    if isinstance(value, timedelta):
        return round(value / timedelta(milliseconds=1))
    if isinstance(value, datetime) and value.tzinfo:
        return value.isoformat(timespec="milliseconds")
    raise TypeError(f"{value!r} cannot be sent as JSON. A datetime needs a time zone.")
