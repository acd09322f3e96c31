/** A name that is used again is numbered, and refused where the numbers could shift. */
import { expect, test } from "vitest";
import {
  again,
  defineSignal,
  defineTask,
  FinalError,
  type ManualRetryOptions,
  type StepFailedError,
  type TaskContext,
} from "../../../src/index.ts";
import { runHandler } from "../../../src/testing/index.ts";
import { createWorld } from "../../support/world.ts";
import { type Code, deployed, inOrder } from "./deployed.ts";

const go = defineSignal<string>("go");

interface Kit {
  /** Records a side effect, and returns it. */
  did(effect: string): string;
  /** I/O that takes this long. */
  io(ms: number): Promise<void>;
  readonly send: ReturnType<typeof defineSend>;
  /** 1, plus the retries and deploys that the test has made. */
  readonly version: number;
}

function defineSend(did: Kit["did"]) {
  return defineTask({ name: "send", run: (user: string) => did(`send ${user}`) });
}

/** Starts a workflow that is replayed after every wait. */
async function start(run: (ctx: TaskContext, kit: Kit) => unknown) {
  const world = createWorld();
  const effects: string[] = [];
  const did = (effect: string) => effects[effects.push(effect) - 1] as string;
  const kit = { did, io: (ms: number) => world.clock.sleep(ms), send: defineSend(did), version: 1 };
  const flow = defineTask({ name: "flow", run: (_: unknown, ctx) => run(ctx, kit) });
  const app = await world.app([flow, kit.send]);
  await world.drive(app.createWorker({ awake: 0 }).start());
  const handle = await flow.delay(null, { id: "f" });
  const end = async () => {
    await world.clock.advance("2m");
    return handle.state();
  };
  const retry = async (how: ManualRetryOptions = {}) => {
    kit.version += 1;
    await world.drive(handle.retry({ ...how, force: true }));
    return end();
  };
  const dispose = world[Symbol.asyncDispose];
  return { world, app, handle, kit, effects, end, retry, [Symbol.asyncDispose]: dispose };
}

function fail(): never {
  throw new FinalError("Declined.");
}

const paused = (why: RegExp) => ({
  state: "scheduled",
  paused: true,
  error: { message: expect.stringMatching(why) },
});
const refused = (why: RegExp) => ({
  state: "failed",
  error: { code: "STEP_MISUSED", message: expect.stringMatching(why) },
});

test("repeated names: loops, parallel calls and polls need no names of their own", async () => {
  await using flow = await start(async (ctx, { send, did }) => {
    const sent = [];
    for (const user of "abc") sent.push(await ctx.run(send, user));
    sent.push(...(await Promise.all([..."xy"].map((user) => ctx.run(send, user)))));
    const isReady = () => did("poll") && flow.effects.length > 7;
    while (!(await ctx.step("poll", isReady))) await ctx.sleep("pause", "10s");
    return sent;
  });
  const result = [..."abcxy"].map((user) => `send ${user}`);
  expect(await flow.end()).toMatchObject({ result });
  expect(flow.effects.toSorted()).toEqual(["poll", "poll", "poll", ...result]);
});

test("repeated names: the first use keeps its ids, and each later one has its own", async () => {
  const idsOf = async (uses: number) => {
    await using flow = await start(async (ctx, { send }) => {
      const ids = [];
      for (let n = 0; n < uses; n += 1) ids.push(await ctx.step("pay", ({ id }) => id));
      for (let n = 0; n < uses; n += 1) await ctx.run(send, "a");
      return ids;
    });
    const { result } = await flow.end();
    expect(await flow.app.tasks.get("f/send")).toMatchObject({ state: "succeeded" });
    return result as string[];
  };
  const [[only], three] = [await idsOf(1), await idsOf(3)];
  expect(three[0]).toBe(only);
  expect(new Set(three).size).toBe(3);
});

test("repeated names: parallel pipelines keep their items, in whichever order they go on", async () => {
  await using flow = await start((ctx, { send }) =>
    Promise.all(
      [..."abc"].map(async (user, index) => {
        await ctx.sleep("pause", 30_000 - 10_000 * index);
        return ctx.run(send, user);
      }),
    ),
  );
  expect(await flow.end()).toMatchObject({ result: ["send a", "send b", "send c"] });
  expect(flow.effects).toEqual(["send c", "send b", "send a"]);
});

test("repeated names: each use has its own retries, undo and error", async () => {
  await using flow = await start(async (ctx, { did }) => {
    const retry = { attempts: 2, delay: "10s" } as const;
    for (const user of "abc") {
      const charge = ({ attempt }: { attempt: number }) => {
        if (attempt === 1) throw new Error("Busy.");
        return user === "c" ? fail() : user;
      };
      const undo = (paid: string) => did(`refund ${paid}`);
      await ctx.step("charge", charge, { retry, undo }).catch((error: StepFailedError) => {
        if (error.step === "charge") throw error;
      });
    }
  });
  expect(await flow.end()).toMatchObject({ state: "failed", error: { step: "charge#3" } });
  expect(flow.effects).toEqual(["refund b", "refund a"]);
});

test("repeated names: a new round counts from the start", async () => {
  await using flow = await start(async (ctx, { did }) => {
    for (const user of "ab") await ctx.step("mail", () => did(user));
    return (await ctx.step("count", () => flow.effects.length)) < 4 ? again(null) : "done";
  });
  expect(await flow.end()).toMatchObject({ result: "done" });
  expect(flow.effects).toEqual([..."abab"]);
  await flow.retry({ from: "mail#2" });
  expect(flow.effects).toEqual([..."ababb"]);
});

test("repeated names: callbacks and answers follow the number", async () => {
  await using flow = await start(async (ctx, { did }) => {
    const values = [];
    for (const _ of "ab") {
      const approval = await ctx.callback("approve");
      await ctx.step("ask", () => did(approval.token));
      values.push(await approval.result());
    }
    for (const _ of "ab") ctx.answer(go, `got ${await ctx.waitFor(go, { as: "w" })}`, { as: "w" });
    return values;
  });
  for (const value of [0, 1]) {
    await flow.world.until(() => flow.effects.length > value);
    await flow.world.drive(flow.app.callbacks.complete(flow.effects[value] as string, value));
  }
  for (const value of "xy") {
    expect(await flow.world.drive(flow.handle.ask(go, value))).toBe(`got ${value}`);
  }
  expect(await flow.end()).toMatchObject({ result: [0, 1] });
});

test.each<[string, (ctx: TaskContext) => Promise<unknown>]>([
  ["a list", (ctx) => ctx.race([ctx.waitFor(go), ctx.sleep("tick", "10s")])],
  ["Promise.race", (ctx) => Promise.race([ctx.waitFor(go), ctx.sleep("tick", "10s")])],
  [
    "named branches",
    async (ctx) =>
      (await ctx.race({ go: () => ctx.waitFor(go), tick: () => ctx.sleep("tick", "10s") })).value,
  ],
])("repeated names: a race of %s in a loop gets a late signal", async (_, race) => {
  await using flow = await start(async (ctx) => {
    for (let round = 0; round < 8; round += 1) if (await race(ctx)) return round;
    return "never";
  });
  await flow.world.clock.advance("35s");
  await flow.handle.signal(go, "yes");
  expect(await flow.end()).toMatchObject({ result: 3 });
});

test("repeated names: a loser's uses count, also in a replay", async () => {
  await using flow = await start(async (ctx, { send }) => {
    const remind = async () => {
      for (let day = 1; ; day += 1)
        await ctx.run(send, `${day}`).then(() => ctx.sleep("day", "10s"));
    };
    await ctx.race({ go: () => ctx.waitFor(go), remind });
    await ctx.sleep("pause", "10s");
    return ctx.run(send, "thanks");
  });
  await flow.world.clock.advance("15s");
  await flow.handle.signal(go, "yes");
  expect(await flow.end()).toMatchObject({ result: "send thanks" });
  expect(flow.effects).toEqual(["send 1", "send 2", "send thanks"]);
});

test("repeated names: a loser's one use is no repetition, however late a replay gets to it", async () => {
  await using flow = await start(async (ctx, { io, send }) => {
    const remind = () => io(10).then(() => ctx.run(send, "a").then(() => ctx.waitFor(go)));
    const late = async () => {
      await ctx.sleep("deadline", "10s");
      // The replay waits here, so the loser requests its step after the deadline.
      await io(100);
      await ctx.step("note", () => {});
    };
    await ctx.race({ remind, late });
    await ctx.sleep("pause", "30s");
  });
  expect(await flow.end()).toMatchObject({ state: "succeeded" });
  expect(flow.effects).toEqual(["send a"]);
});

test("repeated names: I/O after the loop, and reading a map's results, do no harm", async () => {
  await using flow = await start(async (ctx, { send, io, did }) => {
    await Promise.resolve();
    for await (const sent of await ctx.map(send, [..."ab"], { as: "all" })) {
      await ctx.step("log", () => did(`log ${sent}`));
    }
    await io(10);
    await ctx.sleep("pause", "10s");
  });
  expect(await flow.end()).toMatchObject({ state: "succeeded" });
  expect(flow.effects.slice(2)).toEqual(["log send a", "log send b"]);
});

test("repeated names: runHandler numbers them too", async () => {
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      await Promise.resolve();
      return [await ctx.step("n", () => 1), await ctx.step("n", () => 2)];
    },
  });
  expect(await runHandler(flow, undefined)).toEqual([1, 2]);
});

test("repeated names: a list from the handler's own query is refused, and the advice works", async () => {
  const due = new Set("abc");
  await using flow = await start(async (ctx, { io, did, version }) => {
    const query = () => io(10).then(() => [...due]);
    for (const user of version === 1 ? await query() : await ctx.step("list", query)) {
      await ctx.step("mail", () => due.delete(did(user)));
      await ctx.sleep("pause", "10s");
    }
  });
  const why = /named mail\..*I\/O outside of a step before mail.*retry the task from mail/;
  expect(await flow.end()).toMatchObject(refused(why));
  expect(await flow.retry({ from: "mail" })).toMatchObject({ state: "succeeded" });
  expect(flow.effects).toEqual([..."abc"]);
});

test.each<[string, (ctx: TaskContext, kit: Kit) => Promise<unknown>, RegExp]>([
  [
    "parallel calls after I/O",
    (ctx, { io, send }) => io(10).then(() => ctx.all([..."ab"].map((u) => ctx.run(send, u)))),
    /I\/O/,
  ],
  [
    "I/O before an earlier step",
    async (ctx, { io, send }) => {
      await io(10).then(() => ctx.step("first", () => {}));
      for (const user of "ab") await ctx.run(send, user);
    },
    /I\/O outside of a step before first/,
  ],
  [
    "a name that a map's iterable has used",
    async (ctx, { send }) => {
      async function* pages() {
        yield await ctx.step("fetch", () => "page");
      }
      await ctx.map(send, pages());
      await ctx.sleep("pause", "10s");
      return ctx.step("fetch", () => "summary");
    },
    /inputs of a ctx\.map/,
  ],
  [
    "the name of a loser that followed I/O",
    async (ctx, { io, send }) => {
      const remind = () => io(10).then(() => ctx.run(send, "a").then(() => ctx.waitFor(go)));
      await ctx.race({ remind, late: () => ctx.sleep("deadline", "10s") });
      await ctx.sleep("pause", "30s");
      return ctx.run(send, "thanks");
    },
    /I\/O/,
  ],
  [
    "a wait whose predecessor would take the signal",
    async (ctx) => {
      const wait = async () => await ctx.waitFor(go);
      for (const _ of "ab") await Promise.race([wait(), ctx.sleep("tick", "10s")]);
    },
    /first still waits/,
  ],
  [
    "such a wait after a step of the same name",
    async (ctx) => {
      const wait = async () => await ctx.waitFor(go);
      await Promise.race([wait(), ctx.sleep("tick", "10s")]);
      await ctx.step("go", () => {});
      await wait();
    },
    /first still waits/,
  ],
  [
    "a name that is both given and numbered",
    async (ctx) => {
      for (const name of ["mail#2", "mail", "mail"]) await ctx.step(name, () => {});
    },
    /named mail#2\./,
  ],
])("repeated names: refused for %s", async (_, run, why) => {
  await using flow = await start(run);
  expect(await flow.end()).toMatchObject(refused(why));
});

test("repeated names: a step takes no signal, so it may have the name of an open wait", async () => {
  await using flow = await start(async (ctx, { did }) => {
    const wait = async () => await ctx.waitFor(go);
    await Promise.race([wait(), ctx.sleep("tick", "10s")]);
    await ctx.step("go", () => did("go"));
  });
  expect(await flow.end()).toMatchObject({ state: "succeeded" });
  expect(flow.effects).toEqual(["go"]);
});

test("repeated names: a handler that numbers its names itself works as before", async () => {
  await using flow = await start(async (ctx, { io, did }) => {
    await io(10);
    for (const name of ["mail", "mail#2"]) await ctx.step(name, () => did(name));
    await ctx.sleep("pause", "10s");
  });
  expect(await flow.end()).toMatchObject({ state: "succeeded" });
  expect(flow.effects).toEqual(["mail", "mail#2"]);
});

test("repeated names: I/O that only a replay waits for pauses it", async () => {
  await using flow = await start(async (ctx, { io }) => {
    const pay = async (user: string, index: number) => {
      await Promise.all([ctx.step("load", () => io(100 + 60 * index)), io(60 - 50 * index)]);
      return ctx.step("pay", () => user);
    };
    const paid = await Promise.all([..."ab"].map(pay));
    await ctx.sleep("pause", "10s");
    return paid;
  });
  expect(await flow.end()).toMatchObject({ state: "scheduled", paused: true });
});

/** After the retry, the reservations end in the other order. */
const saga = async (ctx: TaskContext, { io, version }: Kit) => {
  const label = async (user: string) => {
    await ctx.step("reserve", () => io((user === "a") === (version === 1) ? 10 : 150), {
      undo() {},
    });
    return ctx.step("label", () => user);
  };
  const labels = await Promise.all([..."ab"].map(label));
  await ctx.step("ship", () => version > 1 || fail());
  return labels;
};

test("repeated names: a retry that changes the order pauses, and one from before the loop works", async () => {
  await using flow = await start(async (ctx, kit) => {
    await ctx.step("begin", () => {});
    return saga(ctx, kit);
  });
  await flow.end();
  expect(await flow.retry()).toMatchObject(paused(/label now follows another step/));
  await flow.world.drive(flow.handle.cancel());
  expect(await flow.end()).toMatchObject({ state: "cancelled" });
  expect(await flow.retry({ from: "begin" })).toMatchObject({ result: ["a", "b"] });
});

test("repeated names: a rerun that adds a use before recorded ones pauses", async () => {
  await using flow = await start(async (ctx, { did, version }) => {
    for (const user of "abc") {
      const charge = ctx.step("charge", () => user !== "a" || version > 1 || fail());
      if (await charge.catch(() => false)) await ctx.step("ship", () => did(user));
    }
    fail();
  });
  await flow.end();
  expect(await flow.retry({ rerun: ["charge"] })).toMatchObject({ paused: true });
  expect(flow.effects).toEqual(["b", "c"]);
});

test("repeated names: a deploy that adds an earlier use pauses, and ctx.since mends it", async () => {
  await using flow = await start(async (ctx, { did, version }) => {
    const isNew = version === 2 || (version === 3 && ctx.since("received"));
    if (isNew) await ctx.step("notify", () => did("received"));
    await ctx.step("charge", () => {});
    await ctx.step("notify", () => did("charged"));
    await ctx.sleep("pause", "30s");
  });
  await flow.world.clock.advance("10s");
  flow.kit.version = 2;
  expect(await flow.end()).toMatchObject({ paused: true });
  flow.kit.version = 3;
  await flow.world.drive(flow.handle.settle());
  expect(await flow.end()).toMatchObject({ state: "succeeded" });
  expect(flow.effects).toEqual(["charged"]);
});

test("repeated names: a retry of one of several parallel items passes", async () => {
  await using flow = await start(async (ctx, { io, did, version }) => {
    const order = async (user: string, index: number) => {
      await ctx.step("charge", () =>
        io(20 + 40 * index).then(() => index || version > 1 || fail()),
      );
      return ctx.step("ship", () => did(user));
    };
    const orders = [..."abc"].map(order);
    await Promise.allSettled(orders);
    return Promise.all(orders);
  });
  await flow.end();
  expect(await flow.retry()).toMatchObject({ result: ["a", "b", "c"] });
  expect(flow.effects).toEqual(["b", "c", "a"]);
});

test("repeated names: several retries that keep the order pass, with undos and reruns", async () => {
  await using flow = await start(async (ctx, { send, version }) => {
    const sent = [];
    for (const [index, user] of [..."abcd"].entries()) {
      await ctx.step("reserve", () => {}, { undo() {} });
      await ctx.sleep("pause", "1s");
      sent.push(await ctx.run(send, user));
      await ctx.step("check", () => index < version || fail());
    }
    return sent;
  });
  await flow.end();
  await flow.retry();
  await flow.retry({ rerun: ["check"] });
  const result = [..."abcd"].map((user) => `send ${user}`);
  expect(await flow.retry()).toMatchObject({ result });
  expect(flow.effects).toEqual(result);
});

test("repeated names: a rerun of a wait keeps the later uses", async () => {
  await using flow = await start(async (ctx, { send }) => {
    await ctx.step("load", () => {});
    const answer = await ctx.waitFor(go);
    for (const user of "ab") await ctx.run(send, user);
    return answer === "yes" || fail();
  });
  await flow.handle.signal(go, "no");
  await flow.end();
  await flow.retry({ rerun: ["go"] });
  await flow.handle.signal(go, "yes");
  expect(await flow.end()).toMatchObject({ result: true });
  expect(flow.effects).toEqual(["send a", "send b"]);
});

test("repeated names: a retry passes a race whose losers were undone", async () => {
  await using flow = await start(async (ctx, { did, version }) => {
    const reminders = async () => {
      await ctx.step("mail", () => did("remind"), { undo() {} });
      await ctx.step("mail", () => did("warn"));
      await ctx.sleep("wait", "1h");
    };
    await ctx.race({ reminders, paid: () => ctx.sleep("pay", "1s") });
    const sent = await ctx.step("mail", () => did("thank"));
    return ctx.step("check", () => (version > 1 ? sent : fail()));
  });
  await flow.end();
  expect(await flow.retry()).toMatchObject({ result: "thank" });
  expect(flow.effects).toEqual(["remind", "warn", "thank"]);
});

test("repeated names: a use does not get the result of one in a catch block", async () => {
  await using flow = await start(async (ctx, { did, version }) => {
    const charge = ctx.step("charge", () => version > 1 || fail());
    await charge.catch(() => ctx.step("mail", () => did("apologize")));
    await ctx.step("mail", () => did("report"));
    return version > 1 || fail();
  });
  await flow.end();
  expect(await flow.retry({ rerun: ["charge"] })).toMatchObject(paused(/another step/));
});

test("repeated names: a finished use does not run again under a number that a retry has freed", async () => {
  await using flow = await start(async (ctx, { did, io, version }) => {
    const slow = ctx.step("slow", () => io(100)).then(() => ctx.step("mail", () => did("slow")));
    await ctx.step("reserve", () => io(version === 1 ? 10 : 500), { undo() {} });
    await ctx.step("mail", () => did("quick"), { undo() {} });
    await slow;
    return version > 1 || fail();
  });
  await flow.end();
  expect(await flow.retry()).toMatchObject(paused(/mail#2 now follows/));
  expect(flow.effects).toEqual(["quick", "slow"]);
});

test("repeated names: parallel uses do not shift into a number that a retry has freed", async () => {
  await using flow = await start(async (ctx, { did, io, version }) => {
    const mail = (text: string) =>
      ctx.step("mail", () => did(text), text === "b" ? {} : { undo() {} });
    const both = ctx.step("slow", () => io(100)).then(() => Promise.all([..."bc"].map(mail)));
    await ctx.step("reserve", () => io(version === 1 ? 10 : 500), { undo() {} });
    await Promise.all([mail("a"), both]);
    return version > 1 || fail();
  });
  await flow.end();
  expect(await flow.retry()).toMatchObject(paused(/mail#2 now follows/));
  expect(flow.effects).toEqual(["a", "b", "c"]);
});

test("repeated names: a rerun of a wait passes after a step that runs again", async () => {
  await using flow = await start(async (ctx, { send }) => {
    await ctx.step("reserve", () => {}, { undo() {} });
    await ctx.step("load", () => {});
    const answer = await ctx.waitFor(go);
    for (const user of "ab") await ctx.run(send, user);
    return answer === "yes" || fail();
  });
  await flow.handle.signal(go, "no");
  await flow.end();
  await flow.retry({ rerun: ["go"] });
  await flow.handle.signal(go, "yes");
  expect(await flow.end()).toMatchObject({ result: true });
  expect(flow.effects).toEqual(["send a", "send b"]);
});

test.each([[["go"]], [["go", "confirm"]]])(
  "repeated names: a rerun of %j passes if a kept step has ended during the wait",
  async (waits) => {
    await using flow = await start(async (ctx, { send }) => {
      await ctx.step("reserve", () => {}, { undo() {} });
      const asked = ctx.waitFor(go);
      await ctx.step("ask", () => {});
      const answers = [await asked];
      for (const as of waits.slice(1)) answers.push(await ctx.waitFor(go, { as }));
      for (const user of "ab") await ctx.run(send, user);
      return !answers.includes("no") || fail();
    });
    const answer = async (value: string) => {
      await flow.end();
      for (const _ of waits) await flow.handle.signal(go, value);
      return flow.end();
    };
    await answer("no");
    await flow.retry({ rerun: waits });
    expect(await answer("yes")).toMatchObject({ result: true });
    expect(flow.effects).toEqual(["send a", "send b"]);
  },
);

test("repeated names: a rerun of a callback passes if the step that sent its token is kept", async () => {
  let token = "";
  await using flow = await start(async (ctx, { send }) => {
    const approval = await ctx.callback<string>("approve");
    token = approval.token;
    await ctx.step("ask", () => {});
    const answer = await approval.result();
    for (const user of "ab") await ctx.run(send, user);
    return answer === "yes" || fail();
  });
  const answer = async (value: string) => {
    await flow.end();
    await flow.world.drive(flow.app.callbacks.complete(token, value));
    return flow.end();
  };
  await answer("no");
  await flow.retry({ rerun: ["approve"] });
  expect(await answer("yes")).toMatchObject({ result: true });
  expect(flow.effects).toEqual(["send a", "send b"]);
});

test("repeated names: a rerun of two waits that end in another order pauses", async () => {
  const stop = defineSignal<string>("stop");
  const run = async (ctx: TaskContext, { send }: Kit) => {
    await ctx.step("reserve", () => {}, { undo() {} });
    const branches = [go, stop].map(async (it) => ctx.run(send, await ctx.waitFor(it)));
    await Promise.all([...branches, ctx.step("ask", () => {})]);
    fail();
  };
  await using flow = await start(run);
  const answer = async (...signals: (typeof go)[]) => {
    await flow.end();
    for (const signal of signals) await flow.handle.signal(signal, signal.name);
    return flow.end();
  };
  await answer(go, stop);
  await flow.retry({ rerun: ["go", "stop"] });
  expect(await answer(stop, go)).toMatchObject(paused(/another step/));
});

test.each(["before", "inside"])(
  "repeated names: an accepted step that a deploy adds %s the loop shifts nothing",
  async (where) => {
    const run = async (ctx: TaskContext, { did, version }: Kit) => {
      const booked = [];
      if (version > 1 && where === "before") await ctx.step("check", () => {});
      for (const user of "abc") {
        if (version > 1 && where === "inside") await ctx.step("check", () => {});
        booked.push(await ctx.step("book", () => did(user), { undo: () => did("undo") }));
        await ctx.sleep("pause", "10s");
      }
      return booked;
    };
    await using flow = await start(run);
    await flow.world.clock.advance("15s");
    flow.kit.version = 2;
    // Each added use that comes before a recorded step is a divergence of its own.
    for (let left = where === "before" ? 1 : 2; left > 0; left -= 1) {
      expect(await flow.end()).toMatchObject({ paused: true });
      await flow.retry({ acceptCode: true });
    }
    expect(await flow.end()).toMatchObject({ result: [..."abc"] });
    expect(flow.effects).toEqual([..."abc"]);
  },
);

test("repeated names: an accepted step before the loop lets it go on", async () => {
  await using flow = await start(async (ctx, { did, version }) => {
    await ctx.step(version === 1 ? "load" : "fetch", () => {});
    for (const user of "abc")
      await ctx.step("book", () => did(user)).then(() => ctx.sleep("z", "10s"));
  });
  await flow.world.clock.advance("15s");
  flow.kit.version = 2;
  expect(await flow.end()).toMatchObject({ paused: true });
  expect(await flow.retry({ acceptCode: true })).toMatchObject({ state: "succeeded" });
  expect(flow.effects).toEqual([..."abc"]);
});

test("repeated names: a renamed loop step is not advised to use formerly", async () => {
  await using flow = await start(async (ctx, { version }) => {
    for (const _ of "abc")
      await ctx.step(`book ${version}`, () => {}).then(() => ctx.sleep("z", "10s"));
  });
  await flow.world.clock.advance("15s");
  flow.kit.version = 2;
  await flow.end();
  const [reason] = (await flow.app.tasks.why("f")).reasons;
  expect(reason.text).toContain("ctx.since");
  expect(reason.text).not.toContain("formerly");
});

test("repeated names: after a retry that skips a catch, a retry from that step finishes", async () => {
  await using flow = await start(async (ctx, { did, send, version }) => {
    for (const user of "ab") {
      await ctx
        .step("pay", () => (user === "b" && version === 1 ? fail() : did(`pay ${user}`)))
        .catch((error) => ctx.run(send, `sorry ${user}`).then(() => Promise.reject(error)));
      await ctx.run(send, `receipt ${user}`);
    }
  });
  await flow.end();
  expect(await flow.retry()).toMatchObject({ paused: true });
  await flow.world.drive(flow.handle.cancel());
  await flow.end();
  expect(await flow.retry({ from: "send#2" })).toMatchObject({ state: "succeeded" });
  const mails = ["send receipt a", "send sorry b", "pay b", "send receipt b"];
  expect(flow.effects).toEqual(["pay a", ...mails]);
});

test("repeated names: a deploy that removes an earlier use pauses", async () => {
  const run = async (ctx: TaskContext, { version }: Kit) => {
    if (version === 1) await ctx.step("notify", () => "received");
    await ctx.sleep("pause", "10s");
    await ctx.step("charge", () => {});
    const notice = await ctx.step("notify", () => "charged");
    await ctx.sleep("long", "30s");
    return notice;
  };
  await using flow = await start(run);
  await flow.world.clock.advance("15s");
  flow.kit.version = 2;
  expect(await flow.end()).toMatchObject(paused(/notify now follows another step/));
});

test("a removed use pauses the next one, which would take its record", async () => {
  const mail =
    (text: string, as = "work"): Code =>
    ({ ctx, work }) =>
      ctx.run(work, text, { as });
  await using order = await deployed(inOrder(mail("welcome"), "charge", "wait", mail("receipt")));
  order.deploy(inOrder("charge", "wait", mail("receipt")));
  await order.wake();
  expect(await order.why()).toMatchObject({
    code: "replay-failed",
    text: expect.stringContaining("has run at an earlier place"),
  });
  order.deploy(inOrder("charge", "wait", mail("receipt", "receipt")));
  expect(await order.end()).toEqual({ state: "succeeded" });
  expect(order.done).toEqual(["welcome", "charge", "receipt"]);
});
