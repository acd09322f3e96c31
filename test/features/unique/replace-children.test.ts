import { expect, test } from "vitest";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { declareTask } from "../../../src/task/define/declaration.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";

test.each([
  ["child", "failed"],
  ["grandchild", "failed"],
  ["declared child", "failed"],
  ["undone child", "succeeded"],
] as const)("replace: after a late %s with atMostOnce, the task has %s", async (how, state) => {
  await using world = createWorld();
  let isSending = false;
  const send = defineTask({
    name: "send",
    atMostOnce: true,
    async run() {
      isSending = true;
      await world.clock.sleep(3_000);
    },
  });
  const declared = declareTask<undefined, void>({ name: "send" });
  const relay = defineTask({ name: "relay", run: (_: unknown, ctx) => ctx.run(send, undefined) });
  const publish = defineTask({
    name: "publish",
    unique: { key: "post", replace: true },
    async run(isFirst: boolean, ctx: TaskContext) {
      if (!isFirst) return;
      if (how === "grandchild") await ctx.run(relay, undefined);
      else if (how === "declared child") await ctx.run(declared, undefined);
      else await ctx.run(send, undefined, how === "child" ? {} : { undo: () => {} });
    },
  });
  const app = await world.app([send, relay, publish]);
  await app.createWorker().start();
  await world.drive(publish.delay(true));
  await world.until(() => isSending);
  const edit = await world.drive(publish.delay(false));
  const end = await world.drive(edit.settle());
  const code = state === "failed" ? "REPLACED_TOO_LATE" : undefined;
  expect([end.state, Object(end).error?.code]).toEqual([state, code]);
});

test.each([
  "restart",
  "restart, cancel",
  "restart, cancel, restart",
  "restart, cancel, retry",
  "restart, cancel, restart, cancel",
])("replace: waits for the child of a holder after: %s", async (acts) => {
  await using world = createWorld();
  const log: string[] = [];
  const child = defineTask({
    name: "child",
    async run() {
      log.push("child begins");
      await world.clock.sleep(5_000);
      log.push("child ends");
    },
  });
  const sync = defineTask({
    name: "sync",
    async run(text: string, ctx: TaskContext) {
      if (text === "first") await ctx.run(child, undefined);
      if (text === "next") log.push(text);
    },
  });
  const app = await world.app([child, sync]);
  await app.createWorker().start();
  const unique = { key: "k", replace: "always" } as const;
  const first = await world.drive(sync.delay("first", { id: "first", unique }));
  await world.until(() => log.length > 0);
  const next = await world.drive(sync.delay("next", { unique }));
  await world.drive(first.settle());
  const note = defineSignal<null>("note");
  const actions: Record<string, () => Promise<unknown>> = {
    restart: () => sync.signalOrStart("restarted", note, null, { id: "first" }),
    cancel: () => app.tasks.cancel("first"),
    retry: () => app.tasks.retry("first"),
  };
  for (const act of acts.split(", ")) await world.drive(actions[act]?.() ?? Promise.reject(act));
  await world.drive(next.result());
  expect(log).toEqual(["child begins", "child ends", "next"]);
});
