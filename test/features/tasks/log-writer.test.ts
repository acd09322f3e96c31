import { expect, test } from "vitest";
import { openMemoryStore } from "../../../src/store/memory/index.ts";
import type { Part } from "../../../src/store/part.ts";
import type { HeldAttempt } from "../../../src/task/attempts/attempt.ts";
import { createVirtualClock } from "../../../src/testing/virtual-clock.ts";
import { type LogDeps, LogWriter } from "../../../src/worker/run/log-writer.ts";

test("a touch during a commit causes one more write", async () => {
  const clock = createVirtualClock();
  await using memory = await openMemoryStore({ clock });
  let commits = 0;
  const commit = (parts: readonly Part[]) => {
    if (++commits === 1) log.touch();
    return memory.commit(parts);
  };
  const deps = { store: { commit }, runtime: { clock }, counts: () => ({}) } as unknown as LogDeps;
  const held = { attempt: { id: "t", fence: 0, state: { attempt: 1 } } } as HeldAttempt;
  const log: LogWriter = new LogWriter(deps, held);
  log.add("line");
  await clock.advance("1m");
  expect(commits).toBe(2);
  expect(await log.close()).toEqual([]);
});
