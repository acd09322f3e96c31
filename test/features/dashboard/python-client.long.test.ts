import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { findPython } from "../../../scripts/python.mjs";
import { ROOT } from "../../../scripts/setup.mjs";
import { startEtcd } from "../../support/etcd-server.ts";
import { failOnMistakes } from "../../support/no-mistakes.ts";
import { makeSandbox, type Sandbox } from "../cli/command.ts";
import { serveDashboard } from "./support.ts";

failOnMistakes();

const FOLDER = join(ROOT, "examples/python");
const APP = ["--app", join(FOLDER, "tasks.ts")];

/** `-S`: nothing but the standard library can be imported. */
async function python(...args: string[]): Promise<string[]> {
  const { stdout } = await promisify(execFile)(findPython(), ["-S", "-B", ...args], {
    cwd: FOLDER,
  });
  return stdout.trim().split("\n");
}

async function serve(sandbox: Sandbox, port = "0") {
  const server = sandbox.start("dashboard", ...APP, "--token", "secret", "--port", port, "--json");
  const { url } = JSON.parse(await server.line("stdout", (line) => line.includes("url")));
  return { server, url: url as string };
}

test.each(["embedded", "etcd"])(
  "python client: the example runs against a worker on %s",
  async (kind) => {
    const etcd = kind === "etcd" ? await startEtcd() : undefined;
    await using sandbox = await makeSandbox(
      etcd && `etcd://127.0.0.1:${etcd.endpoint.port}/python`,
    );
    sandbox.start("worker", ...APP, "--queue", "nodes");
    const { url } = await serve(sandbox);
    expect(await python("control_plane.py", url, "secret")).toEqual([
      "tonight: ['scheduled']",
      "cancel: cancelled",
      "check: sda is healthy",
      "check: sdb is healthy",
      "check: There is no device xyz.",
      "retry: sdc is healthy",
      "reboot: node-2 rebooted, approved by on-call",
      "history: pending > running > failed > pending > running > succeeded",
    ]);
  },
);

test("python client: a watch misses nothing while its server is killed", async () => {
  await using sandbox = await makeSandbox();
  const { server, url } = await serve(sandbox);
  const first = await sandbox.within((app) => app.tasks.enqueue("note", 0, { id: "n/0" }));
  const watching = python(
    "-c",
    `import etask, itertools
client = etask.Client("${url}", "secret")
for change in itertools.islice(client.watch("n/", ${first.revision}), 3):
    client.enqueue("ack", id="ack/" + change["id"], queue="acks")
    print(change["id"])`,
  );
  await sandbox.within(async (app) => {
    await app.tasks.enqueue("note", 1, { id: "n/1" });
    await expect.poll(() => app.tasks.get("ack/n/1")).toBeDefined();
    server.signal("SIGKILL");
    await server.ended;
    for (const n of [2, 3]) await app.tasks.enqueue("note", n, { id: `n/${n}` });
  });
  await serve(sandbox, new URL(url).port);
  expect(await watching).toEqual(["n/1", "n/2", "n/3"]);
});

test("python client: an id says whether it was created, and bare numbers are refused", async () => {
  await using api = await serveDashboard();
  const program = `import etask
from datetime import timedelta
client = etask.Client("${api.url}")
first = client.enqueue("t", {"timeout": 1}, id="a", queue="q", timeout=timedelta(minutes=1))
items = [{"id": first, "in_": timedelta(hours=1)}, {"id": "b"}]
print([(id, id.created) for id in [first, *client.enqueue_many("t", items, queue="q")]])
for call in [
    lambda: etask.Client("${api.url}", patience=5),
    lambda: client.enqueue_many("t", [{"timeout": {"hard": 600}}]),
    lambda: client.result(first, timeout=0.1),
]:
    try: call()
    except TypeError as error: print(str(error).split(",")[0])`;
  expect(await python("-c", program)).toEqual([
    "[('a', True), ('a', False), ('b', True)]",
    "patience must be a timedelta",
    "timeout.hard must be a timedelta",
    "timeout must be a timedelta",
  ]);
});

test("python client: result keeps its timeout while the server is down or silent", async () => {
  const program = `import etask, socket, time
from datetime import timedelta
server = socket.socket()
server.bind(("127.0.0.1", 0))
client = etask.Client(f"http://127.0.0.1:{server.getsockname()[1]}/")
for state in ("down", "silent"):
    began = time.monotonic()
    try: client.result("a", timeout=timedelta(seconds=0.2))
    except TimeoutError: print(state, 0.2 <= time.monotonic() - began < 30)
    server.listen()`;
  expect(await python("-c", program)).toEqual(["down True", "silent True"]);
});

test("python client: tasks are tagged, listed and watched by tag, and None is no tag", async () => {
  await using api = await serveDashboard();
  const program = `import etask
client = etask.Client("${api.url}")
start = client.call("tasks.list")["revision"]
for id, tag in [("a", "other"), ("b", "x, y"), ("c", "x, y")]:
    client.enqueue("t", id=id, queue="q", tags=[tag])
print(sorted(task["id"] for task in client.tasks(tag="x, y", limit=1)))
print(next(client.watch(after=start, tag="x, y"))["id"])
for found in (client.tasks(tag=None), client.watch(after=start, tag=None)):
    try: print(next(found))
    except etask.EtaskError as error: print(error.code)`;
  expect(await python("-c", program)).toEqual([
    "['b', 'c']",
    "b",
    "INVALID_OPTIONS",
    "INVALID_OPTIONS",
  ]);
});
