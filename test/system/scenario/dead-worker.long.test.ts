import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import { type App, createApp } from "../../../src/index.ts";
import { keyRange } from "../../../src/store/range.ts";
import { stoppingKey } from "../../../src/task/processes/stopping-key.ts";
import { HANG_MS } from "../../support/hang.ts";
import { waitedMs } from "../../support/waited.ts";
import { stateHistory } from "./history.ts";
import { type ScenarioStore, scenarioStores } from "./stores.ts";
import { block, gate, note, tasks } from "./tasks.ts";
import { WorkerChild } from "./worker-child.ts";

const TTL_MS = 3_000;
const RESCUE_MS = TTL_MS + 2_000;

interface Bundle extends AsyncDisposable {
  readonly app: App;
  readonly url: string;
  readonly log: string;
  readonly gateFile: string;
  /** The first lines of the handlers' log: who started what. */
  starts(): Promise<{ id: string; attempt: number; fence: number; pid: number }[]>;
}

async function setup(open: () => Promise<ScenarioStore>): Promise<Bundle> {
  const store = await open();
  const app = await createApp({ store: store.url, tasks });
  const log = join(store.directory, "log");
  await writeFile(log, "");
  return {
    app,
    url: store.url,
    log,
    gateFile: join(store.directory, "gate"),
    starts: async () =>
      (await readFile(log, "utf8"))
        .split("\n")
        .filter((line) => line !== "")
        .map((line) => JSON.parse(line)),
    [Symbol.asyncDispose]: async () => {
      await app.close();
      await store[Symbol.asyncDispose]();
    },
  };
}

/** Waits until the worker has heard that it is to stop. */
async function stopping({ store }: App, worker: string): Promise<void> {
  const key = stoppingKey(worker);
  for await (const { events } of store.watch(keyRange(key), { after: 0 })) {
    if (events.length > 0) return;
  }
}

describe.each(scenarioStores)("$name", ({ open }) => {
  test("a worker killed while it runs 50 tasks loses none, and each is recorded once", async () => {
    await using bundle = await setup(open);
    const { app, url, log, gateFile } = bundle;
    await using first = await WorkerChild.start(url, { concurrency: 50 });
    const input = { log, gate: gateFile };
    const handles = await gate.delayMany(Array.from({ length: 50 }, () => input));
    await first.seen("etask:task:taken", 50);
    await using second = await WorkerChild.start(url, { concurrency: 50 });

    await first.kill(app.store);
    await writeFile(gateFile, "");
    const ends = await Promise.all(handles.map((handle) => handle.settle({ timeout: HANG_MS })));

    expect(ends).toEqual(handles.map(() => ({ state: "succeeded", result: { pid: second.pid } })));
    const histories = await stateHistory(app, 0);
    for (const { id } of handles) {
      const states = histories.get(id)?.map(({ state, worker }) => [state, worker]);
      expect(states?.slice(0, 1)).toEqual([["running", expect.any(String)]]);
      expect(states?.map(([state]) => state)).toEqual([
        "running",
        "pending",
        "running",
        "succeeded",
      ]);
      expect(states?.at(-1)?.[1]).toBe(second.worker);
    }
  });

  test("a worker frozen past its lease cannot write any more when it thaws", async () => {
    await using bundle = await setup(open);
    const { app, url, log, gateFile } = bundle;
    // Real time: each driver must end a lease by itself.
    await using frozen = await WorkerChild.start(url, { concurrency: 10, leaseTtl: TTL_MS });
    const input = { log, gate: gateFile };
    const handles = await gate.delayMany(Array.from({ length: 10 }, () => input));
    await expect.poll(() => bundle.starts()).toHaveLength(10);
    await using other = await WorkerChild.start(url, { concurrency: 10 });

    frozen.freeze();
    const ping = () => app.store.get("ping");
    // Real time: the promise of a lease and 2 s includes how late the server ends the lease.
    expect(await waitedMs(other.seen("etask:task:taken", 10), ping)).toBeLessThan(RESCUE_MS);
    await writeFile(gateFile, "");
    await Promise.all(handles.map((handle) => handle.result({ timeout: HANG_MS })));
    const before = await Promise.all(handles.map((handle) => handle.state()));
    frozen.signal("SIGCONT");
    await frozen.seen("etask:task:stale", 10);
    await frozen.seen("etask:worker:started", 2);

    const after = await Promise.all(handles.map((handle) => handle.state()));
    expect(after).toEqual(before);
    expect(after.map(({ attempt, worker }) => [attempt, worker])).toEqual(
      handles.map(() => [2, other.worker]),
    );
    const starts = await bundle.starts();
    for (const { id } of handles) {
      const [first, second] = starts.filter((start) => start.id === id);
      expect(second?.fence).toBeGreaterThan(first?.fence as number);
    }
    other.signal("SIGTERM");
    expect(await other.ended()).toBe(0);
    const again = await note.delay({ log });
    expect(await again.result({ timeout: HANG_MS })).toEqual({ pid: frozen.pid });
  });

  test("a handler that blocks the event loop for three lease times keeps its tasks", async () => {
    await using bundle = await setup(open);
    const { url, log, gateFile } = bundle;
    // Real time: only a lease that would have expired shows that another thread renews it.
    await using blocked = await WorkerChild.start(url, { concurrency: 2, leaseTtl: TTL_MS });
    const waiting = await gate.delay({ log, gate: gateFile });
    await blocked.seen("etask:task:taken", 1);
    const blocking = await block.delay({ gate: gateFile });
    await expect.poll(() => blocking.state()).toMatchObject({ state: "running" });
    await using other = await WorkerChild.start(url, { concurrency: 2 });

    await sleep(3 * TTL_MS);
    await writeFile(gateFile, "");
    expect(await blocking.result({ timeout: HANG_MS })).toEqual({ pid: blocked.pid });
    expect(await waiting.result({ timeout: HANG_MS })).toEqual({ pid: blocked.pid });
    expect((await waiting.state()).attempt).toBe(1);
    expect((await blocking.state()).attempt).toBe(1);
    expect(blocked.all("etask:worker:lease-lost")).toEqual([]);
    expect(other.all("etask:task:rescued")).toEqual([]);
  });

  test("three deploys that run into SIGKILL end no healthy task", async () => {
    await using bundle = await setup(open);
    const { url, log, gateFile } = bundle;
    const options = { drain: HANG_MS };
    const handle = await gate.delay({ log, gate: gateFile });
    for (let deploy = 1; deploy <= 3; deploy += 1) {
      await using old = await WorkerChild.start(url, options);
      await old.seen("etask:task:taken");
      old.signal("SIGTERM");
      await stopping(bundle.app, old.worker);
      await old.kill(bundle.app.store);
    }
    await using last = await WorkerChild.start(url, options);
    await last.seen("etask:task:taken");
    await writeFile(gateFile, "");
    expect(await handle.result({ timeout: HANG_MS })).toEqual({ pid: last.pid });
    const { attempts } = await handle.state();
    expect(attempts.map(({ outcome }) => outcome)).toEqual([
      ...["shutdown", "shutdown", "shutdown"],
      "succeeded",
    ]);
  });

  test("SIGTERM waits for running tasks, then gives the rest back uncounted and exits 0", async () => {
    await using bundle = await setup(open);
    const { url, log, gateFile, app } = bundle;
    const options = { concurrency: 3, drain: 500 };
    await using leaving = await WorkerChild.start(url, options);
    const stuck = await gate.delay({ log, gate: gateFile });
    await leaving.seen("etask:task:taken", 1);
    leaving.signal("SIGTERM");
    expect(await leaving.ended()).toBe(0);
    expect(leaving.all("etask:worker:stopped")).toEqual([{ worker: leaving.worker, released: 1 }]);
    const state = await stuck.state();
    expect([state.state, state.attempt]).toEqual(["pending", 0]);
    await writeFile(gateFile, "");
    await using next = await WorkerChild.start(url, options);
    expect(await stuck.result({ timeout: HANG_MS })).toEqual({ pid: next.pid });
    expect((await app.backend.get(stuck.id))?.attempt).toBe(1);
  });
});
