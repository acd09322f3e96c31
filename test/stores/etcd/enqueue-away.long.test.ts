import { expect, test } from "vitest";
import {
  createApp,
  defineTask,
  type EnqueueCutError,
  type EnqueuePartialError,
} from "../../../src/index.ts";
import { type EtcdServer, startEtcd } from "../../support/etcd-server.ts";
import { HANG_MS } from "../../support/hang.ts";
import { waitedMs } from "../../support/waited.ts";

/** Without a bound it takes 10 s. */
const SOON_MS = 5_000;

type Five = [string, string, string, string, string];

/** An app, and a task that notes what it was run with. */
async function open(server: EtcdServer) {
  const ran: string[] = [];
  const task = defineTask({
    name: "note",
    run: (text: string) => {
      ran.push(text);
    },
  });
  const app = await createApp({ store: server.url, tasks: [task], logger: false });
  return { app, task, ran };
}

/** What a call fails with, which must be soon. */
async function failure<Failure = { id: string; applied: string; message: string }>(
  call: Promise<unknown>,
): Promise<Failure> {
  const error = call.then(
    () => expect.unreachable("It did not fail."),
    (thrown) => thrown,
  );
  // Real time: the caller's timeout must end the call, not the driver's.
  expect(await waitedMs(error)).toBeLessThan(SOON_MS);
  return error;
}

test("away: who gives up on a frozen etcd asks again with the id of the error, and it runs once", async () => {
  await using server = await startEtcd();
  const { app, task, ran } = await open(server);
  await using _app = app;
  await task.delay("before");
  const wait = { timeout: "300ms" } as const;
  server.pause();
  const failures = await Promise.all([
    failure(task.delay("given", { id: "mine" }, wait)),
    failure(task.delay("generated", {}, wait)),
    failure(task.delay("prefixed", { idPrefix: "n7/" }, wait)),
    failure(task.delay("unique", { unique: "one" }, wait)),
    failure(app.tasks.enqueue("note", "named", {}, wait)),
  ]);
  for (const error of failures) {
    expect(error).toMatchObject({ code: "STORE_UNAVAILABLE", applied: "unknown" });
    expect(error.message).toContain(`Task ${error.id} may have been accepted, or may still be.`);
    expect(error.message).toContain("The store did not confirm the operation within 300 ms.");
  }
  const [given, generated, prefixed, unique, named] = failures.map(({ id }) => id) as Five;
  expect([given, prefixed]).toEqual(["mine", expect.stringMatching(/^n7\/./)]);
  server.resume();
  const handles = await Promise.all([
    task.delay("given", { id: given }, { timeout: HANG_MS }),
    task.delay("generated", { id: generated }),
    task.delay("prefixed", { id: prefixed }),
    task.delay("unique", { id: unique, unique: "one" }),
    app.tasks.enqueue("note", "named", { id: named }),
  ]);
  expect(handles.map(({ id }) => id)).toEqual([given, generated, prefixed, unique, named]);
  await app.createWorker().start();
  for (const handle of handles) await handle.result({ timeout: HANG_MS });
  expect(ran.sort()).toEqual(["before", "generated", "given", "named", "prefixed", "unique"]);
  expect((await app.tasks.list()).items).toHaveLength(6);
});

test("away: a debounced call is made again by its key, which is one task", async () => {
  await using server = await startEtcd();
  const { app, task } = await open(server);
  await using _app = app;
  const debounced = { debounce: { key: "page", wait: "1h" } } as const;
  server.pause();
  // The second one waits for its turn.
  const failures = await Promise.all([
    failure(task.delay("one", debounced, { timeout: "300ms" })),
    failure(task.delay("two", debounced, { timeout: "200ms" })),
  ]);
  expect(failures.map(({ id, applied }) => [id, applied])).toEqual([
    [undefined, "unknown"],
    [undefined, "no"],
  ]);
  expect(failures[0]?.message).toContain("joins the task with the same key");
  server.resume();
  await task.delay("three", debounced);
  const { items } = await app.tasks.list();
  expect(items.map(({ input }) => input)).toEqual(["three"]);
});

test("away: who gives up on many while etcd is gone goes on later, and each is made once", async () => {
  await using server = await startEtcd();
  const { app, task } = await open(server);
  await using _app = app;
  await server.kill();
  const late = { timeout: "300ms" } as const;
  const gone = new AbortController();
  const list = failure<EnqueuePartialError>(
    task.delayMany(["a", "b"], (text) => ({ id: text }), late),
  );
  async function* rows() {
    yield "c";
    yield "d";
    gone.abort();
    yield "e";
  }
  const options = (text: string) => ({ id: text });
  const stream = failure<EnqueueCutError>(task.delayMany(rows(), options, { signal: gone.signal }));
  const patient = task.delay("f").catch((error) => error);
  const partial = await list;
  expect(partial).toMatchObject({ code: "ENQUEUE_PARTIAL", landed: [] });
  expect(partial.missing.map(({ id, applied }) => [id, applied])).toEqual([
    ["a", "unknown"],
    ["b", "unknown"],
  ]);
  const cut = await stream;
  expect(cut).toMatchObject({ code: "ENQUEUE_CUT", count: { accepted: 0 } });
  // It may be tried again within a bound, too.
  expect(await failure(partial.resume(late))).toMatchObject({ code: "ENQUEUE_PARTIAL" });
  // Who sets no bound hears of the id as well.
  const { id } = await patient;
  expect(id).toEqual(expect.any(String));
  await server.restart();
  expect((await partial.resume({ timeout: HANG_MS })).map((handle) => handle.id)).toEqual([
    "a",
    "b",
  ]);
  expect((await cut.resume({ timeout: HANG_MS })).accepted).toBe(3);
  await task.delay("f", { id });
  const { items } = await app.tasks.list();
  expect(items.map((item) => item.id).sort()).toEqual([id, "a", "b", "c", "d", "e"].sort());
});
