import { expect, test } from "vitest";
import type { TakenTask } from "../../../src/broker/consumer.ts";
import type { Part } from "../../../src/store/part.ts";
import type { Store } from "../../../src/store/store.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { defineTask } from "../../../src/task/define/task.ts";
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
