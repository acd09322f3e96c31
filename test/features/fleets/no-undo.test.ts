/** A cancel without undos, while an agent runs a call. */
import { expect, test } from "vitest";
import { type AgentCall, rpcTask } from "../../../src/kinds/rpc/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { dropSessions } from "../../support/sessions.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";
import { createFleet } from "./virtual-fleet.ts";

const CASES = ["repair", "rollout"].flatMap((name) =>
  ["alive", "dead", "dead and without its lease"].map((worker) => ({ name, worker })),
);

test.each(CASES)(
  "undo: false stops the call of a $name and keeps its permit, with a worker that is $worker",
  async ({ name, worker }) => {
    await using world = createWorld();
    await using fleet = createFleet(world);
    const repair = rpcTask({ name: "repair", method: "work", agent: "a", limit: { running: 1 } });
    const rollout = defineTask({ name: "rollout", run: (_, ctx) => ctx.run(repair, undefined) });
    const tasks = [repair, rollout];
    const link = Promise.withResolvers<TroubledStore>();
    const first = await fleet.startWorker(tasks, (inner) => {
      const store = new TroubledStore(inner);
      link.resolve(store);
      return store;
    });
    const store = await link.promise;
    const end = Promise.withResolvers<void>();
    const calls: AgentCall[] = [];
    const work = (_: unknown, call: AgentCall) => {
      calls.push(call);
      return end.promise;
    };
    await fleet.startAgent("a", world.store, { methods: { work } });
    const app = await world.app(tasks, { beat: false });
    await world.drive(app.tasks.enqueue(name, null, { id: "x" }));
    await world.until(() => calls.length > 0);

    store.away = worker !== "alive";
    if (store.away) fleet.dropCalls();
    if (worker.endsWith("lease")) await dropSessions(world, first.worker.id);
    const receipt = await world.drive(app.tasks.cancel("x", { undo: false }));
    expect(receipt).toMatchObject({ outcome: "cancelled", state: "cancelled" });
    await world.drive(world.clock.sleep(worker === "alive" ? 100 : 15_000));
    expect(calls[0]?.signal.aborted).toBe(true);

    await fleet.startWorker(tasks);
    const next = await world.drive(app.tasks.enqueue("repair", null));
    await world.drive(world.clock.sleep(30_000));
    expect(calls).toHaveLength(1);
    end.resolve();
    await world.drive(next.result());
    expect(await world.drive(app.tasks.get("x"))).toMatchObject({ state: "cancelled" });
    store.away = false;
  },
);
