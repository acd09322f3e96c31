import { expect, test } from "vitest";
import { createDeferred } from "../base/async/deferred.ts";
import { createMemoryStorage } from "../store/memory/index.ts";
import { del, put } from "../store/part.ts";
import { createVirtualClock } from "../testing/virtual-clock.ts";
import { reportBlockedLoop } from "./blocked-loop.ts";

test("blocked loop: the report is corrected when a restore removes it or brings it back", async () => {
  const clock = createVirtualClock();
  const storage = createMemoryStorage({ clock });
  const deps = { store: storage.open(), clock, lease: storage.grant(3_600_000) };
  const [answer, ending] = [createDeferred<void>(), new AbortController()];
  const reporting = reportBlockedLoop(deps, "blocked", () => answer.promise, ending.signal);
  const isReportedLater = async () => {
    await clock.advance(40_000);
    return storage.get("blocked") !== undefined;
  };
  expect(await isReportedLater()).toBe(true);
  storage.commit([{ guards: [], writes: [del("blocked")] }]);
  expect(await isReportedLater()).toBe(true);

  answer.resolve();
  expect(await isReportedLater()).toBe(false);
  storage.commit([{ guards: [], writes: [put("blocked", Buffer.from("{}"))] }]);
  expect(await isReportedLater()).toBe(false);
  ending.abort();
  await reporting;
});
