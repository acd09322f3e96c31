import { expect, test } from "vitest";
import type { TakenTask } from "../../../src/broker/consumer.ts";
import type { Part } from "../../../src/store/part.ts";
import type { Store } from "../../../src/store/store.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { createWorld } from "../../support/world.ts";
import { byTenant, countingTask } from "./support.ts";

const wantsPermit = ({ writes }: Part) => writes.some(({ key }) => key === "permit/order/a#0");

test("limits: a worker whose take was refused leaves nothing under hand/ when it stops", async () => {
  await using world = createWorld();
  const { task } = countingTask(world.clock, { key: byTenant, running: 1 });
  const other = await world.app([task], { beat: false });
  const first = await world.drive(task.delay({ tenant: "a" }, { id: "first" }));
  await world.drive(task.delay({ tenant: "a" }, { id: "second" }));
  let taken: TakenTask | undefined;
  const decorate = (store: Store): Store =>
    new Proxy(store, {
      get: (target, name) => {
        const member = Reflect.get(target, name, target);
        if (name !== "commit") return typeof member === "function" ? member.bind(target) : member;
        return async (parts: readonly Part[]) => {
          if (taken || !parts.some(wantsPermit)) return target.commit(parts);
          taken = await other.tasks.take("second");
          throw new StoreUnavailableError("No answer.", "unknown");
        };
      },
    });
  const app = await world.app([task], { beat: false, decorate });
  const worker = app.createWorker({ concurrency: 1 });
  await worker.start();
  const inFlight = () => world.storage.range({ start: "hand/", end: "hand0" }, {}).entries;
  await world.until(() => inFlight().some(({ key }) => key.endsWith("/refused")));
  await world.drive(taken?.succeed() ?? Promise.reject());
  await world.drive(first.result());
  await world.drive(worker.stop());
  expect(inFlight()).toEqual([]);
});
