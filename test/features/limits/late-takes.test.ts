import { expect, test } from "vitest";
import type { TakenTask } from "../../../src/broker/consumer.ts";
import { type Part, put } from "../../../src/store/part.ts";
import type { Store } from "../../../src/store/store.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { EMPTY_IN_FLIGHT_LIST } from "../../../src/task/processes/stopping-key.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { createWorld } from "../../support/world.ts";
import { permitsIn } from "./support.ts";

const wantsPermit = (part: Part) =>
  part.writes.some(({ op, key }) => op === "put" && key.startsWith("permit/one/"));
const isVoid = (part: Part) => part.writes.some(({ key }) => key.endsWith("/refused"));

test("limits: a take that was refused and arrives late all the same is not lost", async () => {
  await using world = createWorld();
  const ran: string[] = [];
  const task = defineTask<void>({
    name: "one",
    limit: { running: 1 },
    run: (_, { id }) => {
      ran.push(id);
    },
  });
  const other = await world.app([task]);
  const first = await world.drive(task.delay(undefined, { id: "first" }));
  await world.drive(task.delay(undefined, { id: "second" }));
  let taken: TakenTask | undefined;
  let late: readonly Part[] | undefined;
  let wasVoid = false;
  const decorate = (store: Store): Store =>
    new Proxy(store, {
      get: (target, name) => {
        const member = Reflect.get(target, name, target);
        if (name !== "commit") return typeof member === "function" ? member.bind(target) : member;
        return async (parts: readonly Part[]) => {
          if (!late && parts.some(wantsPermit)) {
            // It is under way for long, and somebody else gets the permit.
            late = parts;
            taken = await other.tasks.take("second");
            throw new StoreUnavailableError("No answer.", "unknown");
          }
          if (late && !wasVoid && parts.some(isVoid)) {
            wasVoid = true;
            await taken?.succeed();
            const results = await target.commit(late);
            expect(results.some(({ applied }) => applied)).toBe(true);
          }
          return target.commit(parts);
        };
      },
    });
  const app = await world.app([task], { decorate });
  await app.createWorker({ concurrency: 1 }).start();
  await world.drive(first.result());
  expect(wasVoid).toBe(true);
  expect(ran).toEqual(["first"]);
  expect(permitsIn(world)).toEqual([]);
});

test("limits: a take that was sent once voids nothing, and learns why it was refused", async () => {
  await using world = createWorld();
  const task = defineTask({ name: "one", limit: { running: 1 }, run: () => "done" });
  const sent: Part[] = [];
  const decorate = (store: Store): Store => {
    const commit = store.commit.bind(store);
    store.commit = async (parts) => {
      const guard = parts.find(wantsPermit)?.guards.find(({ key }) => key.endsWith("/refused"));
      // As if the worker had voided its takes, and an error had kept it from noting that.
      if (guard && !sent.some(wantsPermit)) {
        await commit([
          { guards: [], writes: [put(guard.key, encodeRecord(EMPTY_IN_FLIGHT_LIST))] },
        ]);
      }
      sent.push(...parts);
      return commit(parts);
    };
    return store;
  };
  const app = await world.app([task], { decorate });
  const handle = await world.drive(task.delay());
  await world.drive(app.createWorker().start());
  expect(await world.drive(handle.result({ timeout: "5s" }))).toBe("done");
  expect(sent.filter(wantsPermit)).toHaveLength(2);
  expect(sent.filter(isVoid)).toEqual([]);
});
