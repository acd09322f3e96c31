import { expect, test } from "vitest";
import { type Clock, systemClock } from "../../../src/base/time/clock.ts";
import { createApp, defineTask } from "../../../src/index.ts";
import { put } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { replay } from "../../../src/store/replay.ts";
import { currentRevision } from "../../../src/task/read/current-revision.ts";
import { openStoreOn } from "../../support/etcd-harness.ts";
import { startEtcd } from "../../support/etcd-server.ts";

/** A clock on which a silence is over as soon as something was heard. */
function createImpatientClock(): Clock {
  let timers = 0;
  const after: Clock["after"] = (_ms, action) => {
    timers += 1;
    return timers === 1 ? () => {} : systemClock.after(0, action);
  };
  return { ...systemClock, after };
}

test("replay: what was created last is known, after a compaction and beside other namespaces", async () => {
  await using server = await startEtcd({ line: "3.4" });
  await using store = await openStoreOn(server, "ours");
  const task = defineTask({ name: "echo", run: (input: unknown) => input });
  await using app = await createApp({ store, tasks: [task], beat: false, logger: false });
  const created = async (clock: Clock) => {
    const asked = { after: 0, until: await currentRevision(store), silenceMs: 5_000 };
    const { events } = await replay(store, clock, prefixRange(""), asked);
    const puts = events.filter(({ type }) => type === "put");
    return puts.flatMap(({ key }) => /^task\/(n\/.*)#spec$/.exec(key)?.[1] ?? []);
  };
  const { revision } = await task.delay(1, { id: "n/old" });
  await task.delay(1, { id: "n/gone" });
  await task.delay(1, { id: "m/other" });
  await task.delay(1, { id: "n/new" });
  await app.backend.remove("n/gone");
  expect(await created(systemClock)).toEqual(["n/old", "n/gone", "n/new"]);

  // The newest revision is none of ours: no watch of our namespace tells it.
  await using theirs = await openStoreOn(server, "theirs");
  await theirs.commit([{ guards: [], writes: [put("task/n/foreign#spec", new Uint8Array())] }]);
  expect(await created(createImpatientClock())).toEqual(["n/old", "n/gone", "n/new"]);

  await store.compact(revision);
  await app.tasks.cancel("n/old");
  expect(await created(systemClock)).toEqual(["n/gone", "n/new"]);
});
