import * as fc from "fast-check";
import { expect, test, vi } from "vitest";
import { openStore } from "../../../src/index.ts";
import { del, keyAbsent, keyPresent, put } from "../../../src/store/part.ts";
import { Database } from "../../../src/store/postgres/database.ts";
import { prefixRange } from "../../../src/store/range.ts";
import type { Revision, Store, WatchEvent } from "../../../src/store/store.ts";
import { startPostgres } from "../../support/postgres-server.ts";
import { putText } from "./support.ts";

const CHANGE = fc.record({
  key: fc.constantFrom("in/a", "in/b", "in/c", "out/a", "out/b"),
  guard: fc.constantFrom(keyAbsent, keyPresent, undefined),
  value: fc.option(fc.string(), { freq: 2 }),
  isLeased: fc.boolean(),
});
const COMMIT = fc.uniqueArray(CHANGE, { minLength: 1, maxLength: 3, selector: ({ key }) => key });

async function eventsUntilEnd(store: Store, after: Revision): Promise<WatchEvent[]> {
  const all: WatchEvent[] = [];
  for await (const { events } of store.watch(prefixRange("in/"), { after })) {
    all.push(...events);
    if (all.at(-1)?.key === "in/end") break;
  }
  return all;
}

test("postgres: a process gets the same events for its own commits as the log has", async () => {
  await using server = await startPostgres({ fsync: "off" });
  await using store = await openStore(server.url);
  const { id } = await store.grant(300_000);
  const after = await putText(store, "start");
  const live = eventsUntilEnd(store, after);
  using reads = vi.spyOn(Database.prototype, "read");
  for (const changes of await fc.sample(COMMIT, { seed: 1, numRuns: 300 })) {
    await store.commit(
      changes.map(({ key, guard, value, isLeased }) => ({
        guards: guard ? [guard(key)] : [],
        writes: [
          value === null ? del(key) : put(key, Buffer.from(value), isLeased ? id : undefined),
        ],
      })),
    );
    // Only a watch that has caught up skips the log.
    await reads.mock.results.at(-1)?.value;
  }
  await putText(store, "in/end");
  const events = await live;
  expect(events.length).toBeGreaterThan(100);
  expect(events).toEqual(await eventsUntilEnd(store, after));
});
