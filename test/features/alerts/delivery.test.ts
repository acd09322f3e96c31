/** No post is lost: not to a sick poster, a restart after an outage, or a worker that exits. */
import { describe, expect, test } from "vitest";
import {
  type AlertPost,
  type AlertSender,
  defineTask,
  FinalError,
  type Store,
} from "../../../src/index.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";

/** Its input is the code of the error with which it fails. */
function definePayout() {
  return defineTask({
    name: "payout",
    run: (code: string | undefined) => {
      if (code) throw Object.assign(new FinalError("It did not work."), { code });
    },
  });
}

function noting(changes: string[]): AlertSender {
  return ({ findings }: AlertPost) => {
    changes.push(...findings.map(({ status, code }) => `${status} ${code}`));
  };
}

/** A worker that stays, and has had time to take a role. */
async function startWorker(world: World, send: AlertSender, decorate?: (store: Store) => Store) {
  const app = await world.app([definePayout()], {
    alerts: { send },
    ...(decorate && { decorate }),
  });
  await world.drive(app.createWorker({ idle: false }).start());
  await world.clock.advance("35s");
  return app;
}

describe("a poster whose posts fail", () => {
  async function startSick(world: World) {
    const tries: number[] = [];
    const app = await startWorker(world, () => {
      tries.push(world.clock.now());
      throw new Error("EMFILE");
    });
    return { app, tries };
  }

  test("hands its role to the deputy after two tries", async () => {
    await using world = createWorld();
    const changes: string[] = [];
    const { app, tries } = await startSick(world);
    await startWorker(world, noting(changes));
    await world.drive(app.tasks.enqueue("payout", "EMFILE"));
    await world.clock.advance("3m");
    expect(changes).toEqual(["warning failed"]);
    expect(tries).toHaveLength(2);
  });

  test("reaches the one healthy process among sick ones", async () => {
    await using world = createWorld();
    const changes: string[] = [];
    const { app } = await startSick(world);
    await startSick(world);
    await startWorker(world, noting(changes));
    await world.drive(app.tasks.enqueue("payout", "EMFILE"));
    await world.clock.advance("12m");
    expect(changes).toEqual(["warning failed"]);
  });

  test("takes its role back if the deputy has just exited", async () => {
    await using world = createWorld();
    const { app, tries } = await startSick(world);
    const deputy = await startWorker(world, () => {});
    await world.drive(app.tasks.enqueue("payout", "EMFILE"));
    await world.until(() => tries.length === 2);
    await world.clock.advance("9s");
    await world.drive(deputy.close());
    await world.clock.advance("50s");
    expect(tries).toHaveLength(3);
  });

  test("keeps trying if its deputy is gone", async () => {
    await using world = createWorld();
    const { app, tries } = await startSick(world);
    await world.drive((await startWorker(world, () => {})).close());
    await world.drive(app.tasks.enqueue("payout", "EMFILE"));
    await world.until(() => tries.length === 4);
    expect(tries.slice(1).map((at, index) => at - (tries[index] as number))).toEqual([
      10_000, 20_000, 40_000,
    ]);
  });
});

test("the end of an outage is posted in the first round in which the store answers", async () => {
  await using world = createWorld();
  const changes: string[] = [];
  let store!: TroubledStore;
  const decorate = (below: Store) => {
    store = new TroubledStore(below);
    return store;
  };
  await startWorker(world, noting(changes), decorate);
  store.away = true;
  await world.until(() => changes.includes("error store-unavailable"));
  await world.clock.advance("2m");
  expect(changes).toEqual(["error store-unavailable"]);
  store.away = false;
  await world.clock.advance("10s");
  expect(changes).toContain("resolved store-unavailable");
});

describe("a worker that runs until its queues are empty", () => {
  /** One run of a cron job. Returns what it has posted. */
  async function runJob(world: World, codes: (string | undefined)[], send?: AlertSender) {
    const changes: string[] = [];
    const payout = definePayout();
    const app = await world.app([payout], { alerts: { send: send ?? noting(changes) } });
    await world.drive(payout.delayMany(codes));
    await world.drive(app.createWorker({ idle: false }).runUntilEmpty());
    await world.drive(app.close());
    return changes;
  }

  test("posts nothing if all is well, however often it runs", async () => {
    await using world = createWorld();
    for (let run = 0; run < 4; run += 1) {
      expect(await runJob(world, [undefined])).toEqual([]);
      await world.clock.advance("5m");
    }
  });

  test.each(["0s", "5m"] as const)("posts each kind of failure once, every %s", async (pause) => {
    await using world = createWorld();
    const posted: string[][] = [];
    for (const code of ["E1", "E1", "E1", "E1", "E1", "E2", undefined]) {
      posted.push(await runJob(world, [code, code]));
      await world.clock.advance(pause);
    }
    expect(posted).toEqual([["warning failed"], [], [], [], [], ["warning failed"], []]);
  });

  test("posts the failures of each night, beyond the burst of the rate limit", async () => {
    await using world = createWorld();
    for (let night = 0; night < 7; night += 1) {
      expect(await runJob(world, ["E1"])).toEqual(["warning failed"]);
      await world.clock.advance("1d");
    }
    expect(await runJob(world, [undefined])).toEqual([]);
  });

  test("posts an error that returns after 25 minutes of healthy runs", async () => {
    await using world = createWorld();
    const posted: string[] = [];
    for (const code of ["E1", ...Array(4).fill(undefined), "E1"]) {
      posted.push(...(await runJob(world, [code])));
      await world.clock.advance("5m");
    }
    expect(posted).toEqual(["warning failed", "warning failed"]);
  });

  test("posts each of many different errors in the run that has it", async () => {
    await using world = createWorld();
    for (let run = 0; run < 7; run += 1) {
      const payout = definePayout().derive({ name: `payout-${run}` });
      const changes: string[] = [];
      const app = await world.app([payout], { alerts: { send: noting(changes) } });
      await world.drive(payout.delay("E1"));
      await world.drive(app.createWorker({ idle: false }).runUntilEmpty());
      await world.drive(app.close());
      expect(changes).toEqual(["warning failed"]);
    }
  });

  test("posts a failed undo", async () => {
    await using world = createWorld();
    const changes: string[] = [];
    const fail = () => {
      throw new FinalError("It did not work.");
    };
    const order = defineTask({
      name: "order",
      run: async (_: undefined, ctx) => {
        await ctx.step("charge", () => {}, { undo: fail });
        await ctx.step("ship", fail);
      },
    });
    const app = await world.app([order], { alerts: { send: noting(changes) } });
    await world.drive(order.delay(undefined));
    await world.drive(app.createWorker({ idle: false }).runUntilEmpty());
    expect(changes).toContain("error undo-failed");
  });

  test("exits within 15 s if the post hangs, and the next run repeats the post", async () => {
    await using world = createWorld();
    const startedAt = world.clock.now();
    await runJob(world, ["E1"], () => new Promise(() => {}));
    expect(world.clock.now() - startedAt).toBeLessThan(15_000);
    await world.clock.advance("1h");
    expect(await runJob(world, [undefined])).toEqual(["warning failed"]);
  });

  test("posts once together with others, and leaves a lasting poster its role", async () => {
    await using world = createWorld();
    const changes: string[] = [];
    const slow: AlertSender = async (...post) => {
      await world.clock.sleep(3_000);
      await noting(changes)(...post);
    };
    const open = () => world.app([definePayout()], { alerts: { send: slow } });
    const [lasting, ...jobs] = [await open(), await open(), await open()];
    lasting.createBeat().start();
    await world.clock.advance("1m");
    await world.drive(lasting.tasks.enqueue("payout", "E1"));
    const runs = jobs.map((app) => app.createWorker({ idle: false }).runUntilEmpty());
    await world.drive(Promise.all(runs));
    expect(changes).toEqual(["warning failed"]);
    await world.drive(Promise.all(jobs.map((app) => app.close())));
    await world.clock.advance("20m");
    expect(changes).toEqual(["warning failed", "resolved failed"]);
  });
});
