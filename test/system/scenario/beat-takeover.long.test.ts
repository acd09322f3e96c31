import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { createApp } from "../../../src/index.ts";
import { HANG_MS } from "../../support/hang.ts";
import { scenarioStores } from "./stores.ts";
import { block, note, tasks } from "./tasks.ts";
import { WorkerChild } from "./worker-child.ts";

/** Two worker processes, of which the first one leads the Beat. */
async function startPair(url: string): Promise<[WorkerChild, WorkerChild]> {
  const first = await WorkerChild.start(url, {});
  await first.seen("etask:beat:elected");
  const second = await WorkerChild.start(url, {});
  return [first, second];
}

describe.each(scenarioStores)("$name", ({ open }) => {
  test("a Beat that is killed is followed when its lease ends, and nothing due is lost", async () => {
    await using store = await open();
    await using app = await createApp({ store: store.url, tasks });
    const log = join(store.directory, "log");
    await writeFile(log, "");
    const [first, second] = await startPair(store.url);
    await using _first = first;
    await using _second = second;
    first.signal("SIGKILL");
    await first.ended();
    const handle = await note.delay({ log }, { in: "1s" });

    await first.kill(app.store);
    await second.seen("etask:beat:elected");

    expect(await handle.result({ timeout: HANG_MS })).toEqual({ pid: second.pid });
  });

  test("a Beat that is told to stop is followed at once, and exits with 0", async () => {
    await using store = await open();
    // The lease outlasts the test, so only a resignation lets the second one lead.
    const [first, second] = await startPair(store.url);
    await using _first = first;
    await using _second = second;

    first.signal("SIGTERM");
    await second.seen("etask:beat:elected");

    expect(second.all("etask:beat:resigned")).toEqual([]);
    expect(await first.ended()).toBe(0);
  });

  test("a Beat whose event loop is blocked is followed, though its worker keeps its tasks", async () => {
    await using store = await open();
    await using _app = await createApp({ store: store.url, tasks });
    // Real time: the lease must expire because the blocked thread does not renew it.
    const first = await WorkerChild.start(store.url, {}, { beat: { leaseTtl: "2s" } });
    await using _first = first;
    await first.seen("etask:beat:elected");
    const gate = join(store.directory, "gate");
    const blocking = await block.delay({ gate });
    await expect.poll(() => blocking.state()).toMatchObject({ state: "running" });
    const second = await WorkerChild.start(store.url, { queues: ["other"] });
    await using _second = second;

    await second.seen("etask:beat:elected");
    expect((await blocking.state()).state).toBe("running");
    await writeFile(gate, "");
    expect(await blocking.result({ timeout: HANG_MS })).toEqual({ pid: first.pid });
    await first.seen("etask:beat:resigned");
    expect(first.all("etask:beat:resigned").at(-1)).toMatchObject({ lost: true });
    expect((await blocking.state()).attempt).toBe(1);
  });
});
