import { expect, onTestFinished, test, vi } from "vitest";
import { logEvents } from "../../../src/base/events/event-log.ts";
import { listen } from "../../../src/base/events/events.ts";
import { runOperation } from "../../../src/dashboard/operate.ts";
import type { Part } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import type { Store } from "../../../src/store/store.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { holdStore } from "../../support/held-store.ts";
import { OvertakenStore } from "../../support/overtaken-store.ts";
import { createWorld } from "../../support/world.ts";

interface Post {
  readonly text: string;
  readonly how?: "obeys" | "deaf" | "hangs" | "undoes" | "fails to undo" | "has a child";
  readonly padding?: string;
}

async function setUp() {
  const world = createWorld();
  const log: string[] = [];
  const hooked: unknown[] = [];
  const pause = (ms: number) => new Promise<void>((resolve) => world.clock.after(ms, resolve));
  const slowly = async (what: string, ms = 2_000) => {
    log.push(`${what} begins`);
    await pause(ms);
    log.push(`${what} ends`);
  };
  const child = defineTask({ name: "child", run: () => slowly("child", 5_000) });
  const publish = defineTask({
    name: "publish",
    unique: { key: "post", replace: true },
    onFailed: ({ error }) => void hooked.push(error.code),
    async run({ text, how }: Post, ctx: TaskContext) {
      if (!how) return void log.push(text);
      if (how === "has a child") return ctx.run(child, undefined);
      if (how.includes("undo")) {
        const undo = async () => {
          await slowly("undo");
          if (how === "fails to undo") throw new Error("gone");
        };
        await ctx.step("reserve", () => log.push("reserved"), { undo });
        return ctx.sleep("wait", "1d");
      }
      await slowly(text, how === "hangs" ? 15_000 : 2_000);
      if (how === "obeys") ctx.signal.throwIfAborted();
    },
  });
  const held = holdStore(OvertakenStore);
  const app = await world.app([publish, child], { decorate: held.decorate });
  await app.createWorker({ concurrency: 5 }).start();
  const call = (post: Post, options: Parameters<typeof publish.delay>[1] = {}) =>
    world.drive(publish.delay(post, options));
  return {
    ...{ world, app, log, hooked, publish, call, pause },
    store: held.store,
    async begin(how: Post["how"] & string, options = {}, padding = "") {
      const task = await call({ text: "A", how, padding }, options);
      await world.until(() => log.length > 0);
      const sleeps = async () => (await app.tasks.get(task.id))?.state === "scheduled";
      if (how.includes("undo")) await world.until(sleeps);
      return task;
    },
    async end({ id }: { id: string }) {
      const open = ["pending", "scheduled", "running"];
      await world.until(async () => !open.includes((await app.tasks.get(id))?.state ?? ""));
      return app.tasks.get(id);
    },
    [Symbol.asyncDispose]: () => world[Symbol.asyncDispose](),
  };
}

test("replace: one commit cancels the waiting holder, and a repeated call replaces nothing", async () => {
  await using t = await setUp();
  const first = await t.call({ text: "A" }, { id: "a", in: "1h" });
  const second = await t.call({ text: "B" }, { in: "1s" });
  const cancel = { reason: `Replaced by task ${second.id}` };
  expect(await t.app.tasks.get("a")).toMatchObject({ state: "cancelled", cancel });
  expect((await t.world.store.get("task/a#state"))?.modRevision).toBe(second.revision);
  expect((await t.call({ text: "A" }, { id: "a", in: "1h" })).created).toBe(false);
  await expect(t.world.drive(first.retry())).rejects.toMatchObject({ code: "TASK_NOT_UNIQUE" });
  expect(await t.end(second)).toMatchObject({ state: "succeeded", replaces: "a", unique: "post" });
  await t.end(await t.call({ text: "C" }));
  expect(t.log).toEqual(["B", "C"]);
});

test.each([
  ["obeys", ["A begins", "A ends", "C"]],
  ["undoes", ["reserved", "undo begins", "undo ends", "C"]],
  ["has a child", ["child begins", "child ends", "C"]],
] as const)(
  "replace: the last call waits for a holder that %s",
  { tags: "long" },
  async (how, log) => {
    await using t = await setUp();
    await t.begin(how, { retention: 0 }, "x".repeat(10_000));
    await t.call({ text: "B" });
    expect((await t.end(await t.call({ text: "C" })))?.state).toBe("succeeded");
    expect(t.log).toEqual(log);
  },
);

test.each(["deaf", "hangs", "fails to undo"] as const)(
  "replace: after a holder that %s, the task fails unstarted until a person retries it",
  async (how) => {
    await using t = await setUp();
    const first = await t.begin(how, { retention: 0 });
    await t.call({ text: "B" }, { in: "3d" });
    await t.world.drive(t.pause(6_000));
    const last = await t.call({ text: "C" });
    const error = { code: "REPLACED_TOO_LATE", message: expect.stringContaining(first.id) };
    expect(await t.end(last)).toMatchObject({ state: "failed", error });
    const lasting = async () => JSON.stringify(await t.app.findings.list());
    expect(await lasting()).toContain(`"replaced-too-late","id":"${last.id}"`);
    expect(JSON.stringify(await t.app.tasks.why(last.id))).toContain("before its handler");
    expect(t.log).not.toContain("C");
    await t.world.until(() => t.hooked.includes("REPLACED_TOO_LATE"));
    await t.world.drive(last.retry());
    expect((await t.end(last))?.state).toBe("succeeded");
    expect(await lasting()).not.toContain(last.id);
  },
);

test.each([
  ["obeys", "cancelled"],
  ["undoes", "cancelled"],
  ["obeys", "succeeded"],
] as const)(
  "replace: the task runs if a holder that %s ends as %s during the call",
  async (how, state) => {
    await using t = await setUp();
    const first = await t.begin(how);
    if (state === "cancelled") await t.world.drive(first.cancel());
    t.store.before(`replaced/publish/post#${first.id}`, () => first.settle());
    const last = await t.call({ text: "B" });
    expect(t.store.wasOvertaken).toBe(true);
    expect([await t.end(first), await t.end(last)]).toMatchObject([
      { state },
      { state: "succeeded" },
    ]);
  },
);

const ALWAYS = { unique: { key: "post", replace: "always" } } as const;

test.each([
  ["deaf", "A ends"],
  ["fails to undo", "undo ends"],
] as const)("replace: with always, the task runs after a holder that %s", async (how, last) => {
  await using t = await setUp();
  await t.begin(how);
  await t.call({ text: "B" }, ALWAYS);
  const next = await t.call({ text: "C" }, { ...ALWAYS, in: "6s" });
  expect((await t.end(next))?.state).toBe("succeeded");
  expect(t.log.slice(-2)).toEqual([last, "C"]);
});

test.each([2_000, 500])("replace: calls every %d ms do not extend a doubt", async (everyMs) => {
  await using t = await setUp();
  await t.begin("deaf");
  const calls = [];
  for (let ms = 0; ms < 12_000; ms += everyMs) {
    calls.push(await t.call({ text: "B" }, { in: "5s" }));
    await t.world.drive(t.pause(everyMs));
  }
  const ends = [];
  for (const call of calls) ends.push(await t.end(call));
  expect(ends.map((end) => end?.error?.code)).toContain("REPLACED_TOO_LATE");
  expect(ends.at(-1)?.state).toBe("succeeded");
});

test("replace: the log says why the Beat has failed a task", async () => {
  await using t = await setUp();
  const said: string[] = [];
  onTestFinished(logEvents({ warn: (text) => void said.push(text) }));
  await t.begin("deaf");
  await t.end(await t.call({ text: "B" }, { in: "3d" }));
  await t.world.until(() => said.some((text) => text.startsWith("a task was ended")));
  expect(said).toContain("a task was ended because a task that it replaces may have done the work");
});

test("replace: a refused task that is due at once does not shorten a doubt", async () => {
  await using t = await setUp();
  await t.begin("deaf");
  await t.end(await t.call({ text: "B" }, { in: "3d" }));
  await t.end(await t.call({ text: "C" }));
  expect((await t.end(await t.call({ text: "D" })))?.error?.code).toBe("REPLACED_TOO_LATE");
});

test("replace: a task that is refused while it is replaced ends the doubt too", async () => {
  await using t = await setUp();
  await t.begin("deaf");
  const commit = t.app.store.commit.bind(t.app.store);
  let later: Promise<{ id: string }> | undefined;
  using _held = vi.spyOn(t.app.store, "commit").mockImplementation(async (parts) => {
    const refuses = ({ writes }: Part) =>
      writes.some(({ key, op }) => op === "put" && key.startsWith("finding/b#"));
    if (!later && parts.some(refuses)) {
      later = t.publish.delay({ text: "C" }, { in: "8d" });
      await later;
    }
    return commit(parts);
  });
  expect((await t.end(await t.call({ text: "B" }, { id: "b" })))?.state).toBe("failed");
  await t.end(await (later as NonNullable<typeof later>));
  expect((await t.end(await t.call({ text: "D" })))?.state).toBe("succeeded");
});

test("replace: a cancel of the new task does not hide the earlier holder", async () => {
  await using t = await setUp();
  await t.begin("deaf");
  await t.world.drive((await t.call({ text: "B" })).cancel());
  expect((await t.end(await t.call({ text: "C" })))?.error?.code).toBe("REPLACED_TOO_LATE");
});

test("replace: a further call does not hide the earlier holder from the task that checks it", async () => {
  await using t = await setUp();
  await t.begin("deaf", { id: "first" });
  const second = await t.call({ text: "B" });
  const get = t.app.store.get.bind(t.app.store);
  let last: Promise<{ id: string }> | undefined;
  let marks = 0;
  using _held = vi.spyOn(t.app.store, "get").mockImplementation(async (key) => {
    if (!last && /^replaced\/.*#first$/.test(key)) {
      last = t.publish.delay({ text: "C" });
      await last;
      marks = (await get(key)) ? 1 : 0;
    }
    return get(key);
  });
  await t.end(second);
  expect((await t.end(await (last as NonNullable<typeof last>)))?.error?.code).toBe(
    "REPLACED_TOO_LATE",
  );
  // Without the mark, only a cancel that arrives in time would keep B from starting.
  expect(marks).toBe(1);
  expect(t.log).toEqual(["A begins", "A ends"]);
});

test("replace: the verdict lasts while its task waits, and then no key is left", async () => {
  await using t = await setUp();
  await t.begin("deaf", { retention: 0 });
  const last = await t.call({ text: "B" }, { in: "20s" });
  expect((await t.end(last))?.error?.code).toBe("REPLACED_TOO_LATE");
  const left = async (prefix: string) => (await t.world.store.range(prefixRange(prefix))).entries;
  expect(await left("replaced/")).toHaveLength(1);
  await t.world.drive(t.pause(90_000));
  expect([...(await left("unique/")), ...(await left("replaced/"))]).toEqual([]);
});

test("replace: the last call of a delayMany runs", async () => {
  await using t = await setUp();
  const items = ["A", "B", "C", "D"].map((text) => ({ text }));
  const tasks = await t.world.drive(t.publish.delayMany(items, { in: "1s" }));
  for (const task of tasks) await t.end(task);
  expect(t.log).toEqual(["D"]);
});

test("replace: shares its key with plain unique", async () => {
  await using t = await setUp();
  await t.begin("undoes", { unique: "post" });
  const next = await t.call({ text: "B" }, { in: "5s" });
  await t.world.until(() => t.log.includes("undo ends"));
  await t.world.drive(t.pause(100));
  expect((await t.call({ text: "C" }, { unique: "post" })).id).toBe(next.id);
  expect((await t.end(next))?.state).toBe("succeeded");
});

test.each([
  ["obeys", "succeeded"],
  ["deaf", "failed"],
  ["undoes", "succeeded"],
  ["fails to undo", "failed"],
] as const)(
  "replace: waits for a holder with plain unique that %s",
  { tags: "long" },
  async (how, state) => {
    await using t = await setUp();
    const first = await t.begin(how, { unique: "post" });
    if (how.includes("undo")) await t.world.drive(first.cancel());
    const second = await t.call({ text: "B" }, { in: "1h" });
    await t.end(first);
    // That end has deleted the key's entry.
    expect((await t.end(await t.call({ text: "C" })))?.state).toBe(state);
    expect((await t.end(second))?.state).not.toBe("succeeded");
    expect(t.log.filter((text) => text.length === 1)).toEqual(state === "failed" ? [] : ["C"]);
  },
);

test("replace: gets its key back after the end of a holder with plain unique", async () => {
  await using t = await setUp();
  const first = await t.begin("obeys", { unique: "post" });
  const second = await t.call({ text: "B" }, { in: "20s" });
  await t.end(first);
  await t.world.drive(t.pause(2_000));
  expect((await t.call({ text: "C" }, { unique: "post" })).id).toBe(second.id);
  expect((await t.end(second))?.state).toBe("succeeded");
  expect((await t.world.store.range(prefixRange("replaced/"))).entries).toEqual([]);
});

test("replace: a task fails before it is due, and a retry keeps its time", async () => {
  await using t = await setUp();
  await t.begin("deaf");
  const next = await t.call({ text: "B" }, { in: "3d" });
  const { dueAt } = (await t.app.tasks.get(next.id)) ?? {};
  await t.world.drive(t.pause(5_000));
  const error = { code: "REPLACED_TOO_LATE" };
  expect(await t.app.tasks.get(next.id)).toMatchObject({ state: "failed", attempt: 0, error });
  await t.world.until(() => t.hooked.includes(error.code));
  await t.world.drive(next.retry());
  await t.world.drive(t.pause(5_000));
  expect(await t.app.tasks.get(next.id)).toMatchObject({ state: "scheduled", dueAt });
});

test("replace: the last call of a delayMany runs, also after resume", async () => {
  await using t = await setUp();
  let isBroken = true;
  const decorate = (store: Store) => {
    const commit = store.commit.bind(store);
    store.commit = (parts) => {
      const writes = parts.flatMap((part) => part.writes).filter((write) => write.op === "put");
      const hasB = writes.some(({ value }) => Buffer.from(value).includes('"text":"B"'));
      return isBroken && hasB ? Promise.reject(new Error("Refused.")) : commit(parts);
    };
    return store;
  };
  await t.world.app([t.publish], { decorate });
  const items = ["A", "B", "C"].map((text) => ({ text }));
  const cut = await t.world.drive(t.publish.delayMany(items, { in: "5s" })).catch((error) => error);
  isBroken = false;
  for (const task of await t.world.drive<{ id: string }[]>(cut.resume())) await t.end(task);
  expect(t.log).toEqual(["C"]);
});

test("replace: of twenty competing apps the last one runs, and other keys are left alone", {
  tags: "long",
}, async () => {
  await using t = await setUp();
  const long = (end: string) => ({ unique: { key: `${"k".repeat(60)}${end}`, replace: true } });
  const others = [
    await t.call({ text: "X" }, { ...long("/x"), in: "5s" }),
    await t.call({ text: "Y" }, { ...long("y"), in: "5s" }),
  ];
  await t.world.drive(t.app.tasks.enqueue("child", undefined, { ...long(""), in: "1h", id: "c" }));
  const apps = await Promise.all(Array.from({ length: 20 }, () => t.world.app([])));
  const options = { ...long(""), in: "5s" } as const;
  const calls = apps.map((app, at) => app.tasks.enqueue("publish", { text: `${at}` }, options));
  const tasks = await t.world.drive(Promise.all(calls));
  for (const task of [...tasks, ...others]) await t.end(task);
  const revisions = tasks.map(({ revision }) => Number(revision));
  expect(t.log.toSorted()).toEqual([`${revisions.indexOf(Math.max(...revisions))}`, "X", "Y"]);
  expect((await t.app.tasks.get("c"))?.state).toBe("scheduled");
});

test("replace: erasing the tasks of a key leaves nothing that names it", async () => {
  await using t = await setUp();
  const tags = ["user:1"];
  await t.begin("deaf", { tags });
  await t.call({ text: "B" }, { tags, in: "3d" });
  await t.world.drive(t.pause(5_000));
  await t.world.drive(t.app.erase({ tag: "user:1" }));
  for (const prefix of ["unique/", "replaced/", "deadline/"]) {
    const { entries } = await t.world.store.range(prefixRange(prefix));
    expect(entries.map(({ key }) => key).filter((key) => key.includes("post"))).toEqual([]);
  }
});

test("replace: cancels no task of another tenant", async () => {
  await using world = createWorld();
  const tags = (tenant: string) => [`tenant:${tenant}`];
  const unique = { key: "post", replace: true };
  const publish = defineTask({ name: "publish", unique, tags, run: (_tenant: string) => {} });
  const app = await world.app([publish]);
  const { id } = await world.drive(publish.delay("a"));
  await expect(world.drive(publish.delay("b"))).rejects.toMatchObject({ code: "TAG_MISMATCH" });
  expect((await app.tasks.get(id))?.state).toBe("pending");
});

test("replace: compares the tags of the calls if the definition has none", async () => {
  await using t = await setUp();
  await t.call({ text: "A" }, { tags: ["tenant:a"], in: "1h" });
  const other = t.call({ text: "B" }, { tags: ["tenant:b"] });
  await expect(other).rejects.toMatchObject({ code: "TAG_MISMATCH" });
  expect((await t.call({ text: "C" }, { tags: ["tenant:a", "edited"] })).created).toBe(true);
});

test("replace: is refused with again and in schedules, and over HTTP without cancel", async () => {
  await using t = await setUp();
  const both = { unique: { key: "k", again: true, replace: true } };
  await expect(t.call({ text: "A" }, both)).rejects.toThrow("not both");
  const wrong = { unique: { key: "k", replace: "never" as never } };
  await expect(t.call({ text: "A" }, wrong)).rejects.toThrow('must be "always", true or false');
  const schedule = { task: t.publish, input: { text: "A" }, every: "1h" } as const;
  await expect(t.app.schedules.create("s", schedule)).rejects.toThrow("cannot use unique.replace");
  const post = (rights: string[], name: string, given: object) => {
    const requester = { app: t.app, visitor: { rights: new Set(rights) } };
    return t.world.drive(runOperation(requester as never, name, given));
  };
  const own = { name: "child", unique: { key: "k", replace: true } };
  const defined = { name: "publish", input: { text: "A" } };
  for (const given of [own, { ...own, ...ALWAYS }, defined]) {
    await expect(post(["enqueue"], "tasks.enqueue", given)).rejects.toThrow('right "cancel"');
    await post(["enqueue", "cancel"], "tasks.enqueue", given);
  }
  const many = { name: "child", items: [{}, { unique: own.unique }] };
  await expect(post(["enqueue"], "tasks.enqueueMany", many)).rejects.toThrow('right "cancel"');
  await post(["enqueue"], "tasks.enqueue", { ...defined, unique: false });
});

test("a call that joins a cancelled task with another input is logged", async () => {
  await using t = await setUp();
  const joined: unknown[] = [];
  onTestFinished(listen("etask:task:joined-cancelled", (event) => void joined.push(event)));
  const options = { id: "a", in: "1h", unique: false } as const;
  await t.world.drive((await t.call({ text: "A" }, options)).cancel());
  await t.call({ text: "A" }, options);
  expect(joined).toEqual([]);
  await t.call({ text: "B" }, options);
  expect(joined).toEqual([{ id: "a", name: "publish" }]);
});
