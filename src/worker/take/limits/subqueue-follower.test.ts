import { expect, test } from "vitest";
import type { Clock } from "../../../base/time/clock.ts";
import { createMemoryStorage } from "../../../store/memory/index.ts";
import { put } from "../../../store/part.ts";
import { subqueueKey, subqueueOf } from "../../../task/keys/limit-keys.ts";
import type { LimitRecord } from "../../../task/records/limit-record.ts";
import { formatOf } from "../../../task/records/task-format.ts";
import { createSeededRandom } from "../../../testing/seeded-random.ts";
import { createVirtualClock } from "../../../testing/virtual-clock.ts";
import { Arbiter } from "../arbiter/arbiter.ts";
import type { PermitView } from "./permit-view.ts";
import { SubqueueFollower } from "./subqueue-follower.ts";

const SUBQUEUES = 90;

/** A clock on which time passes with each look at it, as if every subqueue took a millisecond. */
function createBusyClock(): Clock {
  const clock = createVirtualClock();
  let looks = 0;
  return {
    now: () => clock.now(),
    monotonic: () => {
      looks += 1;
      return looks;
    },
    sleep: (ms, signal) => clock.sleep(ms, signal),
    after: (ms, action) => clock.after(ms, action),
    nextTurn: (action) => clock.nextTurn(action),
  };
}

test("subqueue follower: other work runs after a few subqueues of a page", async () => {
  const clock = createBusyClock();
  const store = createMemoryStorage({ clock: createVirtualClock() }).open();
  const parts = Array.from({ length: SUBQUEUES }, (_, at) => {
    const limits: LimitRecord[] = [{ name: "order", key: `${at}`, kind: "running", count: 1 }];
    const sequence = String(at).padStart(26, "0");
    const record = { id: `${at}`, name: "order", limits };
    const key = subqueueKey(subqueueOf(limits), { queue: "default", priority: 5, sequence });
    return { guards: [], writes: [put(key, formatOf(record).encode(record))] };
  });
  await store.commit(parts);
  const runtime = { clock, random: createSeededRandom(1) };
  const follower = new SubqueueFollower(
    {
      store,
      runtime,
      permits: {
        rankOf: () => undefined,
        listen: () => () => {},
        isLoaded: false,
      } as unknown as PermitView,
      knows: () => true,
      changed: () => {},
      space: { allows: () => true },
      isStrict: () => false,
      settings: { hasPausedTypes: false, isPaused: () => false },
      arbiter: new Arbiter({
        runtime,
        worker: "w",
        queues: [],
        workers: new Map(),
        hasFreeSlot: () => true,
        wake: () => {},
      }),
      retries: { holdBack: () => 0 },
    },
    "default",
  );
  const ends = new AbortController();
  const running = follower.run(ends.signal);
  const sizes = [0];
  while (sizes.at(-1) !== SUBQUEUES) {
    await new Promise((resolve) => setImmediate(resolve));
    sizes.push(follower.window.size);
  }
  const steps = sizes.map((size, at) => size - (sizes[at - 1] ?? 0));
  expect(Math.max(...steps)).toBeLessThan(10);
  ends.abort();
  await running;
});
