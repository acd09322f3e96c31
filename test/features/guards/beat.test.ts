// Races of the Beat's loops. contributing/guards.md explains these tests.
import { describe, expect, test } from "vitest";
import { runLoop } from "../../../src/base/async/loop.ts";
import type { Clock } from "../../../src/base/time/clock.ts";
import { resolveBeatOptions } from "../../../src/beat/beat-options.ts";
import { recordDenial } from "../../../src/beat/denied-compaction.ts";
import { LOOPS } from "../../../src/beat/leader.ts";
import { warnOfKeptHistory } from "../../../src/beat/shared-history.ts";
import { findStrandedTasks } from "../../../src/beat/stranded-tasks.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { del, put, type Write } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { type KeyRange, prefixRange } from "../../../src/store/range.ts";
import type { RangeOptions, Store } from "../../../src/store/store.ts";
import { DEFAULT_RETENTION } from "../../../src/task/define/enqueue-options.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask, type RegisteredTask } from "../../../src/task/define/task.ts";
import { ADMISSION_KEY, SCAN_KEY, taskKey, taskRange } from "../../../src/task/keys/keyspace.ts";
import { HOUR_MS, hourStatKey, minuteStatKey } from "../../../src/task/keys/stat-keys.ts";
import { noteUnreachable } from "../../../src/task/nodes/nodes.ts";
import { listLiveAgents } from "../../../src/task/read/live-agents.ts";
import { readTask } from "../../../src/task/read/task-reader.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { decodeStatistics, Statistics } from "../../../src/task/records/statistics.ts";
import { WITH_STEPS } from "../../../src/task/records/task-format.ts";
import { deleting, type PartMatcher, putting, writing } from "../../support/commit-holds.ts";
import { noteEvents } from "../../support/events.ts";
import { losingAnswer } from "../../support/lost-answer.ts";
import { startMortalWorker } from "../../support/mortal-worker.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld } from "../../support/world.ts";
import { createFleet } from "../fleets/virtual-fleet.ts";

const id = "x";
const NOTHING = new Uint8Array();

/** An app without a Beat, so that a test starts only the loops that it needs, and when it does. */
async function open(tasks: readonly RegisteredTask[] = []) {
  const world = createWorld();
  const { clock, random } = world;
  let wrongNow: number | undefined;
  const appClock: Clock = {
    now: () => wrongNow ?? clock.now(),
    monotonic: () => clock.monotonic(),
    sleep: (ms, signal) => clock.sleep(ms, signal),
    after: (ms, action) => clock.after(ms, action),
    nextTurn: (action) => clock.nextTurn(action),
  };
  const app = await world.app(tasks, { beat: false, clock: appClock });
  const leaderships: AbortController[] = [];

  /** Runs these loops as a leader of its own. Returns what ends the leadership. */
  const lead = (names: readonly string[], store: Store = world.store) => {
    const ends = new AbortController();
    const leader = `leader-${leaderships.push(ends)}`;
    const beat = { clock, random, store, leader, options: resolveBeatOptions() };
    for (const [name, run] of Object.entries(LOOPS)) {
      if (names.includes(name)) runLoop(name, beat, ends.signal, (signal) => run(beat, signal));
    }
    return () => ends.abort();
  };
  const keys = (prefix: string) =>
    world.storage.range(prefixRange(prefix), {}).entries.map(({ key }) => key);
  const write = (...writes: Write[]) => world.store.commit([{ guards: [], writes }]);

  return {
    world,
    app,
    lead,
    keys,
    write,
    lose: (prefix: string) => write(...keys(prefix).map(del)),
    /** Holds a commit of a loop, which goes on after the release. */
    hold: (name: string, matches: PartMatcher) => world.hold(matches, () => lead([name])),
    /** Holds the last commit of a leader that is then deposed. */
    async holdLast(name: string, matches: PartMatcher) {
      const depose = lead([name]);
      const held = await world.hold(matches);
      depose();
      return held;
    },
    /** Lets another leader run these loops for some time. */
    async leadFor(ms: number, ...names: string[]) {
      const depose = lead(names);
      await clock.advance(ms);
      depose();
    },
    /** Makes a call while the app's clock is behind, and shows `now`. */
    async callAt<T>(now: number, call: () => Promise<T>) {
      wrongNow = now;
      const answer = await world.drive(call());
      wrongNow = undefined;
      return answer;
    },
    /** A store whose first read of the task shows it as it is now. */
    staleStore(): Store {
      let revision: number | undefined = world.storage.revision;
      class StaleStore extends PassingStore {
        override range(range: KeyRange, options?: RangeOptions) {
          if (!revision || range.start !== taskRange(id).start) return super.range(range, options);
          const stale = { ...options, revision };
          revision = undefined;
          return super.range(range, stale);
        }
      }
      return new StaleStore(world.store);
    },
    work: () => world.drive(app.createWorker({ concurrency: 5, drain: 0 }).start()),
    stateOf: async (of = id) => (await app.tasks.get(of))?.state,
    async [Symbol.asyncDispose]() {
      for (const ends of leaderships) ends.abort();
      await world[Symbol.asyncDispose]();
    },
  };
}

const defineEcho = (options = {}) =>
  defineTask({ name: "echo", ...options, run: (input: string) => input });

describe("due tasks", () => {
  test("a task that is removed while it is promoted does not run", async () => {
    const { task, calls } = defineHeldTask("job");
    await using t = await open([task]);
    await t.world.drive(task.delay(undefined, { id, in: 100 }));
    const held = await t.hold("promoter", deleting("due/"));
    await t.world.drive(t.app.tasks.remove(id));
    await held.release();
    expect([...t.keys("task/"), ...t.keys("ready/")]).toEqual([]);
    await t.work();
    await t.world.clock.advance(1_000);
    expect(calls).toEqual([]);
  });

  test("an edited task runs with its new input, also after a stale read", async () => {
    const echo = defineEcho();
    await using t = await open([echo]);
    const handle = await t.world.drive(echo.delay("old", { id, in: 100 }));
    const stale = t.staleStore();
    await t.world.drive(t.app.tasks.edit(id, { input: "new" }));
    t.lead(["promoter"], stale);
    await t.work();
    expect(await t.world.drive(handle.result())).toBe("new");
  });

  test("a task starts although a stale read has not shown it", async () => {
    const echo = defineEcho();
    await using t = await open([echo]);
    const stale = t.staleStore();
    // The entry has no copy of so large a spec, so the task is read.
    await t.world.drive(echo.delay("a".repeat(5_000), { id, in: 100 }));
    t.lead(["promoter"], stale);
    await t.world.clock.advance(3_000);
    expect(await t.stateOf()).toBe("pending");
  });

  async function failingDamaged() {
    const echo = defineEcho();
    const t = await open([echo]);
    await t.world.drive(echo.delay("a".repeat(5_000), { id, in: 100 }));
    const key = taskKey(id, "spec");
    const mend = put(key, t.world.storage.get(key)?.value ?? NOTHING);
    await t.write(put(key, Buffer.from("{")));
    return { ...t, echo, mend, held: await t.holdLast("promoter", deleting("due/")) };
  }

  test("a damaged task that is mended in time does not fail", async () => {
    await using t = await failingDamaged();
    await t.write(t.mend);
    await t.held.release();
    await t.leadFor(100, "promoter");
    expect(await t.stateOf()).toBe("pending");
  });

  test("a new task does not fail for a damaged one that had its id", async () => {
    await using t = await failingDamaged();
    await t.leadFor(100, "promoter");
    await t.world.clock.advance(DEFAULT_RETENTION.failedMs + 120_000);
    await t.leadFor(100, "sweeper");
    await t.world.drive(t.echo.delay("new", { id }));
    await t.held.release();
    expect(await t.stateOf()).toBe("pending");
  });
});

describe("deadlines", () => {
  test("a handler that returns just before it is ended by force keeps its result", async () => {
    const { task, calls } = defineHeldTask("job");
    await using t = await open([task]);
    await t.work();
    const handle = await t.world.drive(task.delay(undefined, { id }));
    await t.world.until(() => calls.length > 0);
    await t.world.drive(handle.cancel({ grace: "1s" }));
    const slow = await t.world.hold(putting(taskKey(id, "state")), () => calls[0]?.end.resolve(7));
    const held = await t.hold("deadlines", putting(taskKey(id, "state")));
    await slow.release();
    await held.release();
    expect(await handle.state()).toMatchObject({ state: "succeeded", result: 7 });
    await t.world.clock.advance(3_000);
    expect(t.keys("deadline/")).toEqual([]);
  });

  test("a cancel whose grace ends at an outdated deadline is still enforced", async () => {
    const { task, calls } = defineHeldTask("job");
    await using t = await open([task]);
    const expiresAt = t.world.clock.now() + 1_000;
    await t.world.drive(task.delay(undefined, { id, expiresIn: 1_000 }));
    await t.work();
    await t.world.until(() => calls.length > 0);
    const held = await t.hold("deadlines", deleting("deadline/"));
    await t.callAt(expiresAt, () => t.app.tasks.cancel(id, { grace: 0 }));
    // The worker hangs as it ends the task.
    const blocked = await t.world.hold(putting(taskKey(id, "state")));
    await held.release();
    await t.world.clock.advance(7_000);
    expect(await t.stateOf()).toBe("cancelled");
    await blocked.release();
    calls[0]?.end.resolve(1);
  });

  test("a task expires although a stale read has not shown it", async () => {
    const echo = defineEcho();
    await using t = await open([echo]);
    const stale = t.staleStore();
    await t.world.drive(echo.delay("a", { id, expiresIn: 1_000 }));
    t.lead(["deadlines"], stale);
    await t.world.clock.advance(4_000);
    expect(await t.stateOf()).toBe("expired");
  });

  test("a signal whose check falls on an outdated one still restarts its task", async () => {
    const { task, calls } = defineHeldTask<string>("job");
    const add = defineSignal<number>("add");
    await using t = await open([task]);
    const sentAt = t.world.clock.now();
    await t.world.drive(task.signalOrStart("removed", add, 1, { id }));
    await t.world.drive(t.app.tasks.remove(id));
    const held = await t.hold("deadlines", deleting("deadline/"));
    await t.world.drive(task.delay("first", { id }));
    await t.work();
    await t.world.until(() => calls.length > 0);
    await t.callAt(sentAt, () => task.signalOrStart("second", add, 2, { id }));
    await held.release();
    calls[0]?.end.resolve(1);
    await t.world.clock.advance(5_000);
    expect(calls.map(({ input }) => input)).toEqual(["first", "second"]);
    calls[1]?.end.resolve(1);
  });
});

describe("claims", () => {
  const RIVALS = [
    ["", []],
    [" and another Beat has removed it", ["deadlines"]],
  ] as const;

  test.for(RIVALS)("a new throttle holds when the old one is over%s", async ([, rivals]) => {
    const echo = defineEcho({ throttle: { key: "k", per: "5s" } });
    await using t = await open([echo]);
    await t.world.drive(echo.delay("a"));
    const held = await t.hold("deadlines", deleting("throttle/"));
    await t.leadFor(10, ...rivals);
    const second = await t.world.drive(echo.delay("b"));
    await held.release();
    expect((await t.world.drive(echo.delay("c"))).id).toBe(second.id);
    await t.world.clock.advance(6_000);
    expect([...t.keys("throttle/"), ...t.keys("deadline/")]).toEqual([]);
  });

  const replace = { unique: { key: "k", replace: true } } as const;
  const plain = { unique: { key: "k" } } as const;

  test("a task keeps a unique key that it takes while the Beat frees it", async () => {
    const echo = defineEcho();
    await using t = await open([echo]);
    await t.world.drive((await t.world.drive(echo.delay("a", replace))).cancel());
    const held = await t.hold("deadlines", deleting("unique/"));
    await t.world.drive(echo.delay("b", { id, ...plain }));
    await held.release();
    expect((await t.world.drive(echo.delay("c", plain))).id).toBe(id);
    await t.world.clock.advance(3_000);
    expect(t.keys("deadline/")).toEqual([]);
  });

  /** A check of the key is due at `checkAt`, although its claim is gone. */
  async function outdatedCheck() {
    const { task, calls } = defineHeldTask("job");
    const t = await open([task]);
    const { world } = t;
    const checkAt = world.clock.now() + 60_000;
    for (const options of [replace, plain]) {
      await world.drive((await world.drive(task.delay(undefined, options))).cancel());
    }
    await world.clock.advance(59_000);
    await t.work();
    /** Replaces a running task with plain `unique`. Returns its end, which deletes the claim. */
    const replaceRunning = async (now: number) => {
      await world.drive(task.delay(undefined, { id: "old", ...plain }));
      await world.until(() => calls.length > 0);
      await t.callAt(now, () => task.delay(undefined, { id, in: "1h", ...replace }));
      return async () => {
        calls[0]?.end.reject(calls[0].ctx.signal.reason);
        await world.until(async () => (await t.stateOf("old")) === "cancelled");
      };
    };
    const holder = async () => (await world.drive(task.delay(undefined, plain))).id;
    return { ...t, checkAt, replaceRunning, holder };
  }

  test("a replacing task gets its key back if its check falls on an outdated one", async () => {
    await using t = await outdatedCheck();
    const held = await t.hold("deadlines", deleting("deadline/"));
    const endOld = await t.replaceRunning(t.checkAt - 1_000);
    await endOld();
    await held.release();
    await t.world.clock.advance(3_000);
    expect(await t.holder()).toBe(id);
  });

  test("a replacing task gets its key back if it came during an outdated check", async () => {
    await using t = await outdatedCheck();
    const [reached, goesOn] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    class SlowStore extends PassingStore {
      override async range(range: KeyRange, options?: RangeOptions) {
        if (range.start.startsWith("replaced/")) {
          reached.resolve();
          await goesOn.promise;
        }
        return super.range(range, options);
      }
    }
    t.lead(["deadlines"], new SlowStore(t.world.store));
    await t.world.drive(reached.promise);
    const endOld = await t.replaceRunning(t.world.clock.now());
    const held = await t.world.hold(deleting("deadline/"), () => goesOn.resolve());
    await endOld();
    await held.release();
    await t.world.clock.advance(3_000);
    expect(await t.holder()).toBe(id);
  });
});

describe("ended workflows", () => {
  const childId = `${id}/child`;

  /** A cancelled workflow whose child still waits, because no worker has its queue. */
  async function cancelled() {
    const child = defineTask({ name: "child", queue: "unserved", run: () => {} });
    const flow = defineTask({
      name: "flow",
      run: (_: undefined, ctx) => ctx.run(child, undefined),
    });
    const t = await open([flow, child]);
    const { world, app } = t;
    await world.drive(app.createWorker({ queues: ["default"] }).start());
    const sleeps = async () =>
      (await t.stateOf(childId)) === "pending" && (await t.stateOf()) === "scheduled";
    const cancelAsleep = async () => {
      await world.until(sleeps);
      await world.drive(app.tasks.cancel(id));
    };
    await world.drive(flow.delay(undefined, { id }));
    await cancelAsleep();
    return { ...t, cancelAsleep };
  }

  test("the children of a second run are cancelled after a late cleanup of the first", async () => {
    await using t = await cancelled();
    const held = await t.holdLast("leftovers", deleting("over/"));
    await t.world.drive(t.app.tasks.retry(id));
    await t.cancelAsleep();
    await held.release();
    await t.leadFor(2_000, "leftovers");
    expect(await t.stateOf(childId)).toBe("cancelled");
    expect(t.keys("over/")).toEqual([]);
  });

  /** The oldest releases wrote a deadline in place of `over/{id}`, which the Beat is adding. */
  async function cancelledByOldRelease() {
    const t = await cancelled();
    const at = (await readTask(t.world.store, id))?.state?.at ?? 0;
    await t.lose("over/");
    await t.write(put(WITH_STEPS.deadlineKey(at, id), NOTHING));
    return { ...t, held: await t.holdLast("deadlines", putting("over/")) };
  }

  test("an old release's workflow that is cleaned up is not marked as over again", async () => {
    await using t = await cancelledByOldRelease();
    await t.leadFor(2_000, "deadlines", "leftovers");
    await t.held.release();
    expect(await t.stateOf(childId)).toBe("cancelled");
    expect([...t.keys("over/"), ...t.keys("deadline/")]).toEqual([]);
  });

  test("an old release's workflow that is retried is not marked as over", async () => {
    await using t = await cancelledByOldRelease();
    await t.world.drive(t.app.tasks.cancel(childId));
    await t.world.drive(t.app.tasks.retry(id));
    await t.held.release();
    expect(t.keys("over/")).toEqual([]);
    await t.leadFor(2_000, "deadlines");
    expect(t.keys("deadline/")).toEqual([]);
  });

  test("an old release's workflow stays cancelled without undos if the caller hangs", async () => {
    await using t = await cancelledByOldRelease();
    const caller = await t.world.hold(putting(taskKey(childId, "state")), () =>
      t.app.tasks.cancel(id, { undo: false }),
    );
    await t.held.release();
    await t.leadFor(2_000, "leftovers");
    const child = await t.app.tasks.get(childId);
    expect(child?.cancel?.reason).toBe(`Task ${id} was cancelled without undos`);
    await caller.release();
  });
});

describe("agents", () => {
  async function openFleet() {
    const t = await open();
    const fleet = createFleet(t.world);
    const [end, calls] = [
      [Promise.withResolvers<string>(), Promise.withResolvers<string>()],
      [] as unknown[],
    ];
    const work = (input: unknown) => end[calls.push(input) - 1]?.promise;
    await fleet.startAgent("a", t.world.store, { methods: { work } });
    const close = async () => {
      for (const each of end) each.resolve("done");
      await fleet[Symbol.asyncDispose]();
      await t[Symbol.asyncDispose]();
    };
    return { ...t, fleet, end, calls, [Symbol.asyncDispose]: close };
  }

  test("a node stays unreachable if that is reported again as the report runs out", async () => {
    await using t = await openFleet();
    const { store, clock } = t.world;
    const { incarnation = "" } = (await listLiveAgents(store)).get("a") ?? {};
    const report = () => noteUnreachable(store, "a", { incarnation, error: "No", at: clock.now() });
    await report();
    const held = await t.hold("callers", deleting("unreachable/"));
    await report();
    await held.release();
    expect((await t.app.agents.get("a")).state).toBe("unreachable");
    await clock.advance(10_000);
    expect((await t.app.agents.get("a")).state).toBe("open");
  });

  /** A method has returned after its task was cancelled, and the Beat is deleting its record. */
  async function lateResult() {
    const t = await openFleet();
    const { world, app } = t;
    const beat = (await world.app()).createBeat();
    beat.start();
    await world.until(() => beat.leading);
    await t.fleet.startWorker([rpcTask({ name: "repair", method: "work", agent: "a" })]);
    await world.drive(app.tasks.enqueue("repair", "first", { id }));
    await world.until(() => t.calls.length > 0);
    await world.drive(app.tasks.cancel(id, { grace: 0 }));
    await world.until(async () => (await t.stateOf()) === "cancelled");
    const held = await world.hold(deleting("accepted/"), () => t.end[0]?.resolve("late"));
    await world.drive(app.tasks.remove(id));
    return { ...t, held };
  }

  test("a late result is not shown for a new task with the same id", async () => {
    await using t = await lateResult();
    await t.world.drive(t.app.tasks.enqueue("other", null, { id, in: "1h" }));
    await t.held.release();
    await t.world.clock.advance(3_000);
    expect((await t.app.tasks.get(id))?.lateResult).toBeUndefined();
    expect(t.keys("accepted/")).toEqual([]);
  });

  test("a node keeps a new call that replaces the record of an old one", async () => {
    await using t = await lateResult();
    const { world, app } = t;
    const accepting = await world.hold(putting("accepted/"), () =>
      app.tasks.enqueue("repair", "second", { id }),
    );
    await t.held.release();
    const held = await world.hold(deleting("accepted/"));
    await accepting.release();
    await world.until(() => t.calls.length > 1);
    await held.release();
    expect((await app.agents.get("a")).calls).toMatchObject([{ id }]);
  });
});

describe("upkeep", () => {
  test.for([
    ["rate limit", { starts: "1/5s" }],
    ["budget", { starts: "10/5s", cost: 10 }],
  ] as const)("a %s counts a start that comes while it is swept", async ([, limit]) => {
    const echo = defineEcho({ limit });
    await using t = await open([echo]);
    const { world } = t;
    const run = async () => world.drive((await world.drive(echo.delay("a"))).result());
    await t.work();
    await run();
    await world.clock.advance(70_000);
    const held = await t.hold("permit sweeper", deleting("permit/"));
    const before = world.clock.now();
    await run();
    await held.release();
    await run();
    expect(world.clock.now() - before).toBeGreaterThanOrEqual(5_000);
  });

  test("a task is removed after its retention although its end was sent twice", async () => {
    const echo = defineEcho({ retention: "10s" });
    await using t = await open();
    const decorate = losingAnswer(t.world, "expire/");
    const app = await t.world.app([echo], { beat: false, decorate });
    await t.world.drive(echo.delay("a", { id }));
    await t.world.drive(app.createWorker().start());
    await t.world.clock.advance(5_000);
    await t.world.drive(app.close());
    expect(await t.stateOf()).toBe("succeeded");
    await t.world.clock.advance(120_000);
    await t.leadFor(100, "sweeper");
    expect(await t.stateOf()).toBeUndefined();
  });

  test("a scan that is requested as the last one ends finds the new damage", async () => {
    const { task, calls } = defineHeldTask("job");
    await using t = await open();
    const request = () => t.write(put(SCAN_KEY, NOTHING));
    const { kill } = await startMortalWorker(t.world, [task], { drain: 0 });
    await t.world.drive(t.app.tasks.enqueue("job", null, { id }));
    await t.world.until(() => calls.length > 0);
    await request();
    const held = await t.world.hold(deleting(SCAN_KEY), () => t.app.createBeat().start());
    await t.lose("hand/");
    await kill();
    await request();
    await held.release();
    await t.world.clock.advance(20_000);
    expect(await t.stateOf()).toBe("pending");
    expect(t.keys(SCAN_KEY)).toEqual([]);
    calls[0]?.end.resolve(1);
  });

  test("a store that has filled up again is not opened by a slow leader", async () => {
    await using t = await open();
    let usedBytes = 900;
    const usage = async () => ({ usedBytes, fileBytes: 0, quotaBytes: 1_000 });
    Object.assign(t.world.store, { upkeep: { usage } });
    await t.leadFor(10, "space");
    usedBytes = 100;
    const held = await t.holdLast("space", deleting(ADMISSION_KEY));
    await t.leadFor(10, "space");
    usedBytes = 900;
    await t.leadFor(10, "space");
    await held.release();
    await expect(t.world.drive(t.app.tasks.enqueue("job", null))).rejects.toMatchObject({
      code: "STORE_NEARLY_FULL",
    });
  });

  test("an hour's statistics are not replaced by the older sum of a slow leader", async () => {
    await using t = await open();
    const hour = (Math.floor(t.world.clock.now() / HOUR_MS) - 4) * HOUR_MS;
    const one = new Statistics();
    one.note({ queue: "q", name: "t", ranMs: 5 }, "succeeded");
    const report = (worker: string) =>
      t.write(put(minuteStatKey(hour, worker), encodeRecord({ kinds: one.kinds })));
    await report("a");
    const held = await t.hold("statistician", putting(hourStatKey(hour)));
    await report("late");
    await t.leadFor(10, "statistician");
    await held.release();
    const { kinds } = decodeStatistics(t.world.storage.get(hourStatKey(hour))?.value ?? NOTHING);
    expect(kinds).toMatchObject([{ ended: { succeeded: 2 } }]);
  });

  test("two leaders that may not compact give each warning once", async () => {
    using warnings = noteEvents("etask:beat:compaction-denied");
    await using t = await open();
    const { store, storage, clock } = t.world;
    const old = { revision: storage.revision, at: clock.now() };
    const deny = () => recordDenial(store, old, { now: clock.now(), isHalfFull: true });
    for (const _ of ["denied", "overdue"]) {
      const held = await t.world.hold(writing("beat/"), deny);
      await deny();
      await held.release();
    }
    expect(warnings.seen.map(({ overdue }) => overdue)).toEqual([false, true]);
  });

  test("two leaders warn once that the history is shared", async () => {
    using warnings = noteEvents("etask:beat:history-shared");
    await using t = await open();
    const warn = () => warnOfKeptHistory(t.world.store, "some");
    const held = await t.world.hold(writing("beat/"), warn);
    await warn();
    await held.release();
    expect(warnings.seen).toHaveLength(1);
  });
});

describe("store repair", () => {
  /** `repair` returns what the command reports as `changed`. */
  async function stranded() {
    const t = await open();
    const { store, clock } = t.world;
    await t.world.drive(t.app.tasks.enqueue("job", null, { id, in: 100 }));
    await t.lose("due/");
    await clock.advance(200);
    const repair = async () => {
      const { tasks } = await findStrandedTasks(store, clock.now());
      return (await store.commit(tasks.map((task) => task.repair)))[0]?.applied;
    };
    return { ...t, repair, held: await t.world.hold(putting("due/"), repair) };
  }

  test("a task that is cancelled meanwhile is not scheduled again", async () => {
    await using t = await stranded();
    await t.world.drive(t.app.tasks.cancel(id));
    await t.held.release();
    expect(t.keys("due/")).toEqual([]);
  });

  test("only one of two repairs reports a change, and the task starts", async () => {
    await using t = await stranded();
    expect([await t.repair(), await t.held.release()]).toEqual([true, false]);
    await t.leadFor(100, "promoter");
    expect(await t.stateOf()).toBe("pending");
  });
});
