// Races for permits of limits and for unique keys. contributing/guards.md explains these tests.
import { describe, expect, test } from "vitest";
import type { TakenTask } from "../../../src/broker/consumer.ts";
import { releaseHolds } from "../../../src/broker/limits/held-permits.ts";
import { freePermits } from "../../../src/broker/moves/permits.ts";
import { sweepEntries } from "../../../src/broker/sweep-entries.ts";
import { del, type Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { prefixRange } from "../../../src/store/range.ts";
import type { Entry } from "../../../src/store/store.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import type { Middleware } from "../../../src/task/define/middleware.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { claimCopyKey, claimKey } from "../../../src/task/keys/claim-keys.ts";
import { taskKey, workerKey } from "../../../src/task/keys/keyspace.ts";
import { permitKey, wantKey } from "../../../src/task/keys/limit-keys.ts";
import { decodePermit } from "../../../src/task/records/limit-record.ts";
import { deleting, putting } from "../../support/commit-holds.ts";
import { startMortalWorker } from "../../support/mortal-worker.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld, type World } from "../../support/world.ts";

const ONE = { across: "disk", running: 1 } as const;
const PERMIT = "permit/disk/#0";
const SHORT = { soft: 100, hard: 200 };

/** A task whose handlers ignore their signals, and end with `end` or with the test. */
function defineDeafTask(...definition: Parameters<typeof defineHeldTask<void>>) {
  const { task, calls } = defineHeldTask<void>(...definition);
  const end = (id?: string) => {
    for (const call of calls) if (id === undefined || call.ctx.id === id) call.end.resolve(null);
  };
  const begun = () => calls.map(({ ctx }) => ctx.id);
  return { task, begun, end, [Symbol.dispose]: () => end() };
}

describe("a permit that is freed late stays with its next holder", () => {
  test("after a handler has outlived its attempt", async () => {
    await using world = createWorld();
    using deaf = defineDeafTask("deaf", { limit: ONE });
    const { kill } = await startMortalWorker(world, [deaf.task]);
    const app = await world.app([deaf.task]);
    await world.drive((await deaf.task.delay(undefined, { id: "a", timeout: SHORT })).settle());
    const held = await world.hold(deleting(PERMIT), () => deaf.end("a"));
    await kill();
    await app.createWorker().start();
    for (const id of ["b", "c"]) await deaf.task.delay(undefined, { id });
    await world.until(() => deaf.begun().includes("b"));
    await held.release();
    await world.clock.advance(500);
    expect(deaf.begun()).toEqual(["a", "b"]);
  });

  test("after a failure has stopped a map", async () => {
    await using world = createWorld();
    const failing = defineTask<number>({
      name: "failing",
      limit: ONE,
      run: () => Promise.reject(new Error("No.")),
    });
    const flow = defineTask({ name: "flow", run: (_: undefined, ctx) => ctx.map(failing, [1, 2]) });
    using deaf = defineDeafTask("deaf", { limit: ONE });
    const app = await world.app([failing, flow, deaf.task], { beat: false });
    await app.createWorker().start();
    const held = await world.hold(deleting("held/"), () => flow.delay(undefined));
    await world.drive(releaseHolds(world.store));
    for (const id of ["a", "b"]) await deaf.task.delay(undefined, { id });
    await world.until(() => deaf.begun().includes("a"));
    await held.release();
    await world.clock.advance(500);
    expect(deaf.begun()).toEqual(["a"]);
  });

  test("after a start under a rate limit was not used", async () => {
    await using world = createWorld();
    using call = defineDeafTask("call", { limit: { across: "disk", starts: "1/2s" } });
    const refusing: Middleware = { run: () => Promise.reject(new Error("Not now.")) };
    const app = await world.app([call.task], { middleware: [refusing], beat: false });
    const worker = app.createWorker();
    await worker.start();
    const held = await world.hold(deleting(PERMIT), () => call.task.delay());
    void worker.stop();
    await (await world.app([call.task])).createWorker().start();
    for (const id of ["a", "b"]) await call.task.delay(undefined, { id });
    await world.until(() => call.begun().includes("a"));
    await held.release();
    await world.clock.advance(1_000);
    expect(call.begun()).toEqual(["a"]);
  });
});

test("a rescuer that reads an old state leaves the permit of an unfinished task", async () => {
  await using world = createWorld();
  const begun: string[] = [];
  const task = defineTask<void>({
    name: "job",
    limit: { across: "disk", unfinished: 1 },
    retry: { attempts: 2, delay: "1h" },
    run(_, { id }) {
      begun.push(id);
      throw new Error("Not yet.");
    },
  });
  const worker = (await world.app([task])).createWorker();
  await worker.start();
  for (const id of ["a", "b"]) await task.delay(undefined, { id });
  await world.clock.advance(100);
  let isStale = true;
  class StaleStore extends PassingStore {
    override async get(key: string) {
      if (!isStale || key !== taskKey("a", "state")) return this.below.get(key);
      isStale = false;
      return undefined;
    }
  }
  const holder = { id: "a", worker: worker.id as string, since: Number.MAX_SAFE_INTEGER };
  await world.drive(freePermits(new StaleStore(world.store), holder, [PERMIT]));
  await world.clock.advance(500);
  expect(begun).toEqual(["a"]);
});

test("a task keeps to its limit while tasks with a higher number overtake its take", async () => {
  await using world = createWorld();
  const [app, other] = [await world.app(), await world.app()];
  for (const [id, running] of Object.entries({ a: 3, b: 3, c: 3, d: 3, e: 3, modest: 2 })) {
    await world.drive(app.tasks.enqueue("job", null, { id, limit: { ...ONE, running } }));
  }
  // Without stored settings, each task has the number with which it was enqueued.
  await world.drive(app.limits.remove("disk"));
  const taken = new Map<unknown, TakenTask | undefined>();
  const take = async (...ids: string[]) => {
    for (const id of ids) taken.set(id, await world.drive(other.tasks.take(id)));
  };
  const free = async (number: number) => {
    const { value } = (await world.store.get(permitKey("disk/", number))) as Entry;
    await taken.get(decodePermit(value).id)?.succeed();
  };
  await take("a", "b", "c");
  await free(0);
  await free(1);
  const held = await world.hold(putting(PERMIT), () => app.tasks.take("modest"));
  await take("d", "e");
  await free(0);
  expect(await held.release()).toBeUndefined();
});

describe("idle tasks", () => {
  const IDLE = { queue: "idle", when: "idle", preempt: true, limit: ONE } as const;
  const requesting = putting(wantKey(PERMIT));

  /** The idle task `a` runs, and would need a second to stop. */
  async function scrubbing(world: World) {
    const log: string[] = [];
    const scrub = defineTask<number>({
      name: "scrub",
      ...IDLE,
      async run(ms, { id, signal }) {
        log.push(`${id} begins`);
        await world.clock.sleep(ms, signal).catch(async (error: unknown) => {
          log.push(`${id} stops`);
          await world.clock.sleep(1_000);
          throw error;
        });
      },
    });
    const format = defineTask<void>({ name: "format", limit: ONE, run: () => {} });
    const requester = await startMortalWorker(world, [format], { queues: ["default"] });
    const app = await world.app([scrub, format]);
    await app.createWorker({ queues: ["idle"] }).start();
    await scrub.delay(3_000, { id: "a" });
    await world.until(() => log.length === 1);
    const request = await world.hold(requesting, () => format.delay(undefined, { id: "format" }));
    return { app, log, scrub, requester, request };
  }

  test("a late request does not stop the next holder of the permit", async () => {
    await using world = createWorld();
    const { app, log, scrub, request } = await scrubbing(world);
    await world.drive(app.tasks.cancel("format"));
    await scrub.delay(3_000, { id: "b" });
    await world.until(() => log.includes("b begins"));
    await request.release();
    await world.clock.advance(500);
    expect(log).toEqual(["a begins", "b begins"]);
  });

  test("a worker that has lost its session's key stops none", async () => {
    await using world = createWorld();
    const { log, requester, request } = await scrubbing(world);
    requester.cutOff();
    await world.store.commit([
      { guards: [], writes: [del(workerKey(requester.worker.id as string))] },
    ]);
    await request.release();
    await world.clock.advance(500);
    expect(log).toEqual(["a begins"]);
  });

  test("one stops only once, although the slower of two requesters dies", async () => {
    await using world = createWorld();
    const { app, log, requester, request } = await scrubbing(world);
    requester.cutOff();
    await world.drive(app.createWorker({ queues: ["default"] }).start());
    await world.until(() => log.includes("a stops"));
    await request.release();
    const take = await world.hold(putting(taskKey("format", "state")));
    await requester.kill();
    await world.clock.advance(500);
    expect(log).toEqual(["a begins", "a stops"]);
    await take.release();
    await world.until(() => log.length === 3);
    expect(await app.tasks.get("format")).toMatchObject({ state: "succeeded" });
  });

  test("a dead worker does not get back the permit of one that did not stop", async () => {
    await using world = createWorld();
    using deaf = defineDeafTask("deaf", { ...IDLE, timeout: SHORT });
    const format = defineTask<void>({ name: "format", limit: ONE, run: () => {} });
    const { kill } = await startMortalWorker(world, [deaf.task], { queues: ["idle"] });
    const app = await world.app([deaf.task, format]);
    await deaf.task.delay();
    await world.until(() => deaf.begun().length === 1);
    const held = await world.hold(putting(PERMIT));
    await kill();
    await app.createWorker({ queues: ["default"] }).start();
    await world.drive((await format.delay()).result());
    await held.release();
    const next = await format.delay();
    await world.clock.advance(500);
    expect(await next.state()).toMatchObject({ state: "succeeded" });
  });
});

describe("a cancel without undos of a task whose handler hangs", () => {
  const AGAIN_PERMIT = "permit/deploy.again/";

  /** The task `old` has failed, and its handler goes on. */
  async function hanging(world: World) {
    const deploy = defineDeafTask("deploy", { unique: { key: "main", replace: "always" } });
    const [app, other] = [await world.app([deploy.task]), await world.app([deploy.task])];
    await other.createWorker().start();
    await world.drive((await deploy.task.delay(undefined, { id: "old", timeout: SHORT })).settle());
    const cancel = () => app.tasks.cancel("old", { undo: false });
    return { ...deploy, other, holdCancel: () => world.hold(deleting(AGAIN_PERMIT), cancel) };
  }

  test("leaves the permit to a successor that another cancel has released", async () => {
    await using world = createWorld();
    using t = await hanging(world);
    await world.drive(t.task.delay(undefined, { id: "new" }));
    const held = await t.holdCancel();
    await world.drive(t.other.tasks.cancel("old", { undo: false }));
    await world.until(() => t.begun().includes("new"));
    await held.release();
    expect((await world.store.range(prefixRange(AGAIN_PERMIT))).entries).toHaveLength(1);
  });

  test("does not let a retry that overtakes it run beside that handler", async () => {
    await using world = createWorld();
    using t = await hanging(world);
    const held = await t.holdCancel();
    await world.drive(t.other.tasks.retry("old"));
    await held.release();
    await world.clock.advance(2_000);
    expect(t.begun()).toEqual(["old"]);
    t.end();
    await world.until(() => t.begun().length === 2);
  });

  test("releases the successor although the task is removed meanwhile", async () => {
    await using world = createWorld();
    using t = await hanging(world);
    await world.drive(t.task.delay(undefined, { id: "new" }));
    const held = await t.holdCancel();
    await world.drive(t.other.tasks.remove("old"));
    await held.release();
    await world.clock.advance(2_000);
    expect(t.begun()).toEqual(["old", "new"]);
  });
});

describe("unique keys", () => {
  const CLAIM = claimKey("unique", "post", "k");
  const PLAIN = { unique: "k" } as const;
  const REPLACE = { unique: { key: "k", replace: "always" } } as const;

  test("of two calls at once, the slower one joins the other", async () => {
    await using world = createWorld();
    const [app, other] = [await world.app(), await world.app()];
    const held = await world.hold(putting(CLAIM), () => app.tasks.enqueue("post", null, PLAIN));
    const first = await world.drive(other.tasks.enqueue("post", null, PLAIN));
    expect((await held.release()).id).toBe(first.id);
  });

  test("a schedule's run keeps to a throttle whose period has just begun again", async () => {
    await using world = createWorld();
    const post = defineTask<void>({ name: "post", throttle: { key: "k", per: "1s" }, run() {} });
    const [app, other] = [await world.app([post]), await world.app([post])];
    await world.drive(app.schedules.create("daily", { task: "post", every: "1d" }));
    await world.drive(post.delay());
    await world.clock.advance(1_500);
    const held = await world.hold(deleting(claimKey("throttle", "post", "k")), () =>
      app.schedules.trigger("daily"),
    );
    const first = await world.drive(other.tasks.enqueue("post", undefined));
    expect((await held.release()).id).toBe(first.id);
  });

  /** `b` has replaced `a`, which had plain `unique`, and so has deleted the claim with its end. */
  async function withoutClaim(world: World) {
    const post = defineDeafTask("post");
    const options = { beat: false };
    const [app, other] = [await world.app([], options), await world.app([post.task], options)];
    await other.createWorker().start();
    const begin = async (id: string) => {
      await world.drive(post.task.delay(undefined, { id, ...PLAIN }));
      await world.until(() => post.begun().includes(id));
    };
    const end = async (id: string) => {
      post.end(id);
      await world.until(async () => (await app.tasks.get(id))?.state !== "running");
    };
    const replace = (id: string, by = other) =>
      by.tasks.enqueue("post", undefined, { id, in: "1h", ...REPLACE });
    const stateOf = async (id: string) => (await app.tasks.get(id))?.state;
    await begin("a");
    await world.drive(replace("b"));
    await end("a");
    return { ...post, app, begin, end, replace, stateOf };
  }

  const restoring = (part: Part) => putting(claimCopyKey(CLAIM))(part) && !putting("task/")(part);

  test("a call replaces a task whose key the end of a plain holder has deleted", async () => {
    await using world = createWorld();
    using t = await withoutClaim(world);
    await world.drive(t.replace("c"));
    expect([await t.stateOf("b"), await t.stateOf("c")]).toEqual(["cancelled", "scheduled"]);
  });

  test("a call waits for a plain task that takes the key while it is restored", async () => {
    await using world = createWorld();
    using t = await withoutClaim(world);
    const held = await world.hold(restoring, () =>
      t.app.tasks.enqueue("post", undefined, { id: "c", ...REPLACE }),
    );
    await t.begin("plain");
    await held.release();
    await world.clock.advance(500);
    expect(t.begun()).toEqual(["a", "plain"]);
    await (await world.app([t.task])).createWorker().start();
    await t.end("plain");
    await world.until(() => t.begun().includes("c"));
  });

  test("a call replaces the newest task although the key is restored and lost again", async () => {
    await using world = createWorld();
    using t = await withoutClaim(world);
    const held = await world.hold(restoring, () => t.replace("d", t.app));
    await t.begin("plain");
    await world.drive(t.replace("c"));
    await t.end("plain");
    await held.release();
    expect([await t.stateOf("c"), await t.stateOf("d")]).toEqual(["cancelled", "scheduled"]);
  });

  test("the removal of a workflow leaves no doubt behind once its key is free", async () => {
    await using world = createWorld();
    using send = defineDeafTask("send", { atMostOnce: true });
    const post = defineTask({
      name: "post",
      unique: { key: "k", replace: true },
      run: (_: undefined, ctx: TaskContext) => ctx.run(send.task, undefined),
    });
    const app = await world.app([send.task, post]);
    await app.createWorker().start();
    const handle = await world.drive(post.delay(undefined));
    await world.until(() => send.begun().length === 1);
    await world.clock.advance(1_000);
    await world.drive(handle.cancel());
    send.end();
    await world.clock.advance(1_000);
    const { entries } = await world.store.range(prefixRange("expire/"));
    const held = await world.hold(putting("replaced/"), () =>
      sweepEntries(world.store, world, entries, new AbortController().signal),
    );
    await world.until(async () => !(await world.store.get(CLAIM)));
    await held.release();
    expect(await app.tasks.get(handle.id)).toBeUndefined();
    expect((await world.store.range(prefixRange("replaced/"))).entries).toEqual([]);
  });
});
