import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { getEventListeners } from "node:events";
import { test } from "vitest";
import { createApp, defineTask } from "../../../src/index.ts";
import { compiledProgram } from "../../support/compiled-program.ts";
import { HANG_MS } from "../../support/hang.ts";

const ALONE = compiledProgram(new URL("./waits-alone.ts", import.meta.url));

test("a wait with an end keeps its program alive until then, also in memory without a worker", () => {
  const { status, stdout } = spawnSync(process.execPath, [ALONE], { timeout: HANG_MS });
  assert.deepEqual(stdout.toString().trim().split("\n"), [
    "result, timeout: WAIT_TIMEOUT",
    "result, signal: TimeoutError",
    "settle, timeout: WAIT_TIMEOUT",
    "watch, signal: over",
    "backend.watch, signal: over",
    "tasks.followLog, signal: over",
    "done",
  ]);
  assert.equal(status, 0);
});

/** What Node remembers of the signals that were made of this one. */
function tracesOn(signal: AbortSignal): number {
  return Object.getOwnPropertySymbols(signal)
    .filter((symbol) => /dependant/i.test(String(symbol)))
    .reduce((sum, symbol) => sum + (Reflect.get(signal, symbol)?.size ?? 0), 0);
}

async function untilOver(values: AsyncIterable<unknown>): Promise<void> {
  for await (const _value of values);
}

test("waits leave nothing on a signal that lives as long as the program, and warn of no leak", async () => {
  const task = defineTask({ name: "quick", run: () => 1 });
  await using app = await createApp({ store: "memory:", tasks: [task] });
  await app.createWorker().start();
  const { signal } = new AbortController();
  const warnings: Error[] = [];
  const onWarning = (warning: Error) => warnings.push(warning);
  process.on("warning", onWarning);
  try {
    const handles = await task.delayMany(Array.from({ length: 12 }, () => undefined));
    await Promise.all(
      handles.flatMap((handle) => [
        handle.result({ timeout: "1h", signal }),
        app.tasks.followLog(handle.id, { signal }).next(),
        app.queues.drain("empty", { timeout: "1h", signal }),
        untilOver(handle.watch({ signal })),
      ]),
    );
    await new Promise(setImmediate);
  } finally {
    process.off("warning", onWarning);
  }
  assert.deepEqual(warnings, []);
  assert.equal(tracesOn(signal), 0);
  assert.equal(getEventListeners(signal, "abort").length, 0);
});
