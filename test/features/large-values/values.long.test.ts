import { execFile } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { createDashboard } from "../../../src/dashboard/index.ts";
import { again, createApp, defineSignal, defineTask } from "../../../src/index.ts";
import { createGroupCommitStore } from "../../../src/store/group-commit-store.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { parseTaskKey } from "../../../src/task/keys/keyspace.ts";
import { begin } from "../../stores/postgres/support.ts";
import { compiledProgram } from "../../support/compiled-program.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";

const server = postgresForFile();
const MIB = 1_048_576;
const LARGE = { payloadBytesMax: "8MiB", logger: false } as const;
const codec = { encode: (bytes: Uint8Array) => bytes, decode: (bytes: Uint8Array) => bytes };
/** Exactly 8 MiB as JSON. */
const largest = (letter: string) => letter.repeat(8 * MIB - 2);
/** Keeps megabytes out of a failed test's report. */
const summary = (text: unknown) => `${String(text).length} of ${String(text)[0]}`;

async function storeOf(kind: string): Promise<string> {
  if (kind === "postgres") return newStoreIn(server().url);
  const directory = await mkdtemp(join(tmpdir(), "etask-large-"));
  onTestFinished(() => rm(directory, { recursive: true, force: true }));
  return `embedded:${directory}`;
}

test.each([
  ["embedded", {}],
  ["postgres", { codec }],
])("large: 8 MiB pass through steps, a hook, a retry and again on %s", async (kind, options) => {
  const echo = defineTask({ name: "echo", run: (text: string) => text });
  const hooked = Promise.withResolvers<unknown>();
  const go = defineSignal<string>("go");
  const started = defineTask({
    name: "started",
    run: async (text: string, ctx) => text.length + String(await ctx.waitFor(go)).length,
  });
  const flow = defineTask({
    name: "flow",
    async run(text: string, ctx) {
      if (text[0] === "a") throw new Error("Not this one.");
      if (text[0] === "b") return again(largest("c"));
      const kept = await ctx.step("keep", () => text);
      for await (const echoed of await ctx.map(echo, [kept])) return echoed;
      return undefined;
    },
    onFailed: ({ input }) => hooked.resolve(input),
  });
  const store = await storeOf(kind);
  await using app = await createApp({
    store,
    tasks: [echo, started, flow],
    ...LARGE,
    ...options,
  });
  await app.createWorker().start();
  const handle = await started.signalOrStart(largest("a"), go, "x".repeat(MIB - 2), {
    id: "one",
  });
  expect(await handle.result()).toBe(9 * MIB - 4);
  // The state follows the input in the store, and must be in the same page.
  expect((await app.tasks.get("one"))?.state).toBe("succeeded");
  const other = await flow.delay(largest("a"));
  expect(summary(await hooked.promise)).toBe(summary(largest("a")));
  await app.tasks.retry(other.id, { input: largest("b") });
  expect(summary(await app.tasks.handle(other.id).result())).toBe(summary(largest("c")));
});

test("large: 8 MiB go through a transaction, to a worker with the default limit", async () => {
  const store = await storeOf("postgres");
  const measure = defineTask({ name: "measure", run: (text: string) => text.length });
  await using worker = await createApp({ store, tasks: [measure], logger: false });
  await worker.createWorker().start();
  await using producer = await createApp({ store, ...LARGE });
  await using tx = await begin(store);
  const handles = [
    await producer.tasks.enqueue("measure", largest("a"), { tx }),
    await producer.tasks.enqueue("measure", largest("b"), { tx, unique: { key: "b" } }),
  ];
  await tx.query("COMMIT");
  for (const handle of handles) expect(await handle.result()).toBe(8 * MIB - 2);
});

test("large: the HTTP API takes 8 MiB, and a page of changes stays bounded", async () => {
  const big = defineTask({ name: "big", run: (_: string) => {} });
  await using app = await createApp({ store: "memory:", tasks: [big], ...LARGE });
  const dashboard = createDashboard(app, { authorize: () => ["read", "payloads", "enqueue"] });
  const post = async (operation: string, body: object) => {
    const headers = { "content-type": "application/json" };
    const init = { method: "POST", headers, body: JSON.stringify(body) };
    const response = await dashboard.fetch(new Request(`http://localhost/api/${operation}`, init));
    expect(response.status).toBe(200);
    return response.json() as Promise<{ changes: { valuesOmitted?: true }[] }>;
  };
  await post("tasks.enqueue", { name: "big", input: largest("a") });
  const handles = await big.delayMany(Array(6).fill(largest("b")));
  const { revision } = await app.tasks.list({ limit: 1 });
  // Calls of one turn share a commit, and so a revision.
  await Promise.all(handles.map((handle) => handle.cancel()));
  const { changes } = await post("tasks.changes", { after: revision });
  expect(JSON.stringify(changes).length).toBeLessThan(41 * MIB);
  expect(changes.filter(({ valuesOmitted }) => valuesOmitted).length).toBeGreaterThan(0);
});

test("large: no small task shares a commit with a large input or result", async () => {
  const storage = createMemoryStorage();
  const shared: string[][] = [];
  storage.listen(({ events }) => {
    const ids = new Set(events.flatMap(({ key }) => parseTaskKey(key)?.id ?? []));
    const isLarge = events.some((event) => event.type === "put" && event.entry.value.length > MIB);
    if (isLarge && ids.size > 1) shared.push([...ids]);
  });
  const limit = { running: 2 };
  const tasks = [
    defineTask({ name: "free", run: (text: string) => text }),
    defineTask({ name: "limited", limit, run: (text: string) => text }),
  ];
  const store = createGroupCommitStore(storage.open(), { clock: systemClock });
  await using app = await createApp({ store, tasks, ...LARGE });
  const inputs = Array.from({ length: 20 }, (_, n) => "x".repeat(n % 7 === 3 ? 2 * MIB : 1));
  const handles = await Promise.all(tasks.map((task) => task.delayMany(inputs)));
  await app.createWorker().start();
  await Promise.all(handles.flat().map((handle) => handle.result()));
  expect(shared).toEqual([]);
});

test.each([
  ["embedded", 36, 256],
  ["postgres", 3, 256],
])("large: on %s, %d tasks of 8 MiB are read with a heap of %d MiB", async (kind, count, heap) => {
  const program = compiledProgram(new URL("./many-program.ts", import.meta.url));
  const args = [`--max-old-space-size=${heap}`, program, await storeOf(kind), `${count}`];
  const { stdout } = await promisify(execFile)(process.execPath, args);
  expect(JSON.parse(stdout)).toEqual({ byId: count, latest: count, watched: count, done: count });
});
