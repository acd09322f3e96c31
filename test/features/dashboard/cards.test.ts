/** What the cards of the overview say and offer, and how the log pane follows a restored store. */

import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import { CHANGES } from "../../../src/broker/why/changes.ts";
import type { LogAnswer, Overview } from "../../../src/client/index.ts";
import { ViewCache } from "../../../src/dashboard/view-cache.ts";
import type { View } from "../../../src/dashboard/views/view.ts";
import { VIEWS } from "../../../src/dashboard/views/views.ts";
import { advise } from "../../../src/diagnosis/finding.ts";
import { defineTask } from "../../../src/index.ts";
import { createWorld, type World } from "../../support/world.ts";

async function read<Answer>({ clock }: World, app: App, name: string, query = "") {
  const visitor = { rights: new Set(["read", "payloads"] as const), user: undefined };
  const request = { name, view: VIEWS[name] as View, query: new URLSearchParams(query), visitor };
  const { text, after } = await new ViewCache(app, clock).read(request);
  return { ...(JSON.parse(text) as Answer), after };
}

const LONG = "the mailbox is full, and its owner has not answered any of our three letters";

test.each([
  ["a code", Object.assign(new RangeError("no room"), { code: "FULL" }), "no room"],
  ["a short message", new RangeError("no room"), "no room"],
  ["a long message", new RangeError(LONG), "the mailbox is full"],
])("cards: an error with %s is named once, also through a workflow", async (_, error, words) => {
  await using world = createWorld();
  const send = defineTask({ name: "send", run: () => Promise.reject(error) });
  const flow = defineTask({ name: "flow", run: (_: unknown, ctx) => ctx.run(send) });
  const app = await world.app([send, flow]);
  await app.createWorker().start();
  const handles = [await send.delay(), await flow.delay(null)];
  await world.drive(Promise.all(handles.map((handle) => handle.settle())));
  const { concerns } = await read<Overview>(world, app, "overview");
  expect(concerns).toHaveLength(2);
  for (const { text, brief = text } of concerns) {
    const times = (part: string) => brief.split(part).length - 1;
    expect([times("Error"), times(words), times("FULL")], brief).toEqual([
      1,
      1,
      +("code" in error),
    ]);
    expect(brief).toContain(error.message);
  }
});

test("cards: the remedy of failed tasks selects them as the command does", async () => {
  await using world = createWorld();
  const send = defineTask({ name: "send", run: () => Promise.reject(new Error("no room")) });
  const app = await world.app([send]);
  await app.createWorker().start();
  const fail = async (id: string) => {
    await world.drive((await send.delay(undefined, { id })).settle());
    return (await read<Overview>(world, app, "overview")).concerns[0]?.remedy;
  };
  const remedy = await fail("a");
  expect(await fail("b")).toEqual(remedy);
  if (remedy?.action !== "retryMany") throw new Error(`Got ${JSON.stringify(remedy)}.`);
  expect((await app.tasks.retryMany({ ...remedy.filter, dryRun: true })).ids).toEqual(["a", "b"]);
});

test("cards: there is no remedy that the command does not advise", () => {
  const drain = { action: "drainAgent", agent: "n1" } as const;
  const advice = advise(undefined, CHANGES.drainAgent("n1"));
  expect(advice).toMatchObject({ command: "etask agents drain n1", fix: drain });
  for (const command of ["etask tasks get a", "etask agents get n1"] as const) {
    expect(advise(undefined, command)).toEqual({ advice: command, command });
  }
});

test("log: a reader whose last line the store has lost gets all lines again", async () => {
  await using world = createWorld();
  const talk = defineTask({ name: "talk", run: (_: null, ctx) => ctx.log("one\ntwo\nthree") });
  const app = await world.app([talk]);
  await app.createWorker().start();
  await world.drive((await talk.delay(null, { id: "t" })).settle());
  const log = (query: string) => read<LogAnswer>(world, app, "log", `id=t&${query}`);
  const { lines, after } = await log("");
  const at = lines[0]?.at;
  expect(after).toEqual({ after: 2, afterAt: at });
  expect(await log(`after=1&afterAt=${at}`)).toEqual({ lines: [lines[2]], dropped: 0, after });
  for (const lost of [`after=7&afterAt=${at}`, "after=1&afterAt=2001-01-01T00:00:00.000Z"])
    expect(await log(lost)).toEqual({ lines, dropped: 0, reset: true, after });
});
