import { expect, test } from "vitest";
import { snooze } from "../../../src/task/define/outcome.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { FinalError } from "../../../src/task/failure.ts";
import { LossyStore } from "../../support/lossy-store.ts";
import { createWorld } from "../../support/world.ts";

/**
 * Every write for tasks that use neither steps nor limits, as the version before these made them.
 * The records of that version (commit 600ffcd) have since gained `firstAt`, `retryAt`, `forId`,
 * `listed`, `cancel.dueAt` and the `queue` of a due entry, which it ignores. Whoever changes
 * `ordinary-writes.txt` on purpose runs this test with `-u`. Nothing in it happens at once, so no
 * race decides the order.
 */
/** The random id of a worker or Beat. */
const PROCESS_ID = /\b[\da-f]{16}\b/g;

test("compat: tasks without steps write what they wrote before there were any", async () => {
  await using world = createWorld(7);
  const { clock } = world;
  const work = defineTask({
    name: "pack",
    retry: { attempts: 2, delay: 1_300, backoff: "constant" },
    run: async (what: string, ctx) => {
      // Where it was thrown differs from version to version.
      if (what === "fail") throw Object.assign(new TypeError("no"), { stack: "" });
      if (what === "fail for good") throw Object.assign(new FinalError("never"), { stack: "" });
      if (what === "snooze" && clock.now() < 30_000) return snooze("10s", "a while");
      if (what === "report") {
        ctx.log("half");
        ctx.progress(50);
      }
      await clock.sleep(2_000, ctx.signal);
      return { what };
    },
  });
  // A worker of the same app would take new tasks as they are enqueued.
  const host = await world.app([work], { decorate: (store) => new LossyStore(store) });
  await world.app([work]);
  const written: string[] = [];
  const over = new AbortController();
  const { revision } = await world.store.range({ start: "", end: "~" }, { limit: 1 });
  const watching = (async () => {
    const options = { after: revision, signal: over.signal };
    for await (const batch of world.store.watch({ start: "", end: "~" }, options)) {
      for (const event of batch.events) {
        if (!/^(task|ready|due|deadline|expire|failed|unique|log|hand)\//.test(event.key)) continue;
        const value = event.type === "put" ? Buffer.from(event.entry.value).toString() : "deleted";
        written.push(`${event.key} ${value}`);
      }
    }
  })().catch(() => {});
  const inputs = ["succeed", "fail", "fail for good", "snooze", "report"];
  const handles = [
    ...(await Promise.all(inputs.map((input, n) => work.delay(input, { id: `t${n}` })))),
    await work.delay("late", { id: "late", in: "5s", unique: "key", expiresIn: "1m" }),
    await work.delay("limited", { id: "limited", totalTimeout: "1s", priority: 8 }),
    await work.delay("cancelled", { id: "cancelled", in: "1h" }),
  ];
  await handles.at(-1)?.cancel({ reason: "not needed" });
  await clock.advance(10);
  await world.drive(host.createWorker({ concurrency: 2 }).start());
  for (const handle of handles) await world.drive(handle.settle());
  await world.clock.advance(5_000);
  over.abort();
  await watching;
  expect(written.length).toBeGreaterThan(50);
  // What is left to chance is told apart, and no more.
  const names = new Map<string, string>();
  const named = written.join("\n").replace(/01[0-9A-Z]{24}/g, (id) => {
    names.set(id, names.get(id) ?? `#${names.size}`);
    return names.get(id) as string;
  });
  const processes = [...new Set(named.match(PROCESS_ID))];
  const text = named.replace(PROCESS_ID, (id) => `process-${processes.indexOf(id)}`);
  await expect(`${text}\n`).toMatchFileSnapshot("ordinary-writes.txt");
});
