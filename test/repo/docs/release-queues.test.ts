/** Follows the manual's recipe for a queue for each release. */
import { transformSync } from "esbuild";
import { expect, test } from "vitest";
import { checkDefinitions } from "../../../src/diagnosis/definitions.ts";
import * as etask from "../../../src/index.ts";
import { failOnMistakes } from "../../support/no-mistakes.ts";
import { createWorld, type World } from "../../support/world.ts";
import { textOf } from "../tidy/files.ts";

failOnMistakes();

const [RECIPE = ""] =
  /^## A queue for each release\n.+?(?=^## )/ms.exec(textOf("docs/operating/deployment.md")) ?? [];
const [CODE = ""] = /^\/\/ shop\.ts\n.+?(?=^```)/ms.exec(RECIPE) ?? [];

/** The values of a flag in the recipe's command that begins with these words. */
function flagOf(command: string, flag: string): string[] {
  const [, values = ""] =
    new RegExp(`${command}[^\`\n]*? --${flag} (.+?)( --|[\`\n])`).exec(RECIPE) ?? [];
  expect(values, `${command} --${flag}`).not.toBe("");
  return values.split(" ");
}

/** Returns a function that starts a release's worker. `edit` changes the recipe's code for it. */
function deployer(world: World, posts: string[]) {
  const alerts = { send: ({ text }: etask.AlertPost) => void posts.push(text) };
  return async (release: string, edit = (code: string) => code) => {
    const { code } = transformSync(edit(CODE), { loader: "ts", format: "cjs" });
    const createApp = ({ tasks, ...options }: etask.AppOptions) =>
      world.app(tasks, { ...options, beat: true, alerts });
    const module = { exports: {} as { app: Promise<etask.App> } };
    const process = { env: { ETASK_RELEASE: release } };
    new Function("module", "require", "process", code)(
      module,
      () => ({ ...etask, createApp }),
      process,
    );
    const app = await world.drive(module.exports.app);
    const queues = flagOf("etask worker", "queue").map((each) =>
      each.replace("$ETASK_RELEASE", release),
    );
    await world.drive(app.createWorker({ queues, release, idle: false }).start());
    return app;
  };
}

/** What the recipe's command lists for release 41. */
async function unfinishedIn(app: etask.App): Promise<string[]> {
  const state = flagOf("etask tasks list", "state") as etask.TaskState[];
  const { items } = await app.tasks.list({ queue: flagOf("etask tasks list", "queue"), state });
  return items.map(({ id }) => id);
}

const SHORT = (code: string) => code.replace('"1d"', '"20m"').replace("0 3 * * *", "*/5 * * * *");

test("release queues: workflows finish on their release, whose worker posts no alert", async () => {
  await using world = createWorld();
  const posts: string[] = [];
  const deploy = deployer(world, posts);
  const limited = (count: number) => (code: string) =>
    SHORT(code).replace('name: "ship",', `name: "ship", limit: { running: ${count} },`);
  const start = async (app: etask.App, id: string) => {
    await world.drive(app.tasks.enqueue("order", undefined, { id }));
    await world.clock.advance("3m");
  };
  let old = await deploy("41", limited(1));
  await start(old, "first");
  const next = await deploy("42", (code) => limited(2)(code).replace('"packing"', '"wrapping"'));
  await start(next, "second");
  expect(await unfinishedIn(next)).toEqual(["first"]);

  await world.drive(old.close());
  old = await deploy("41", limited(1));
  await world.clock.advance("3m");
  const notes = await checkDefinitions(next.store);
  expect(notes.map(({ level }) => level)).toEqual(["ok", "ok"]);
  await world.until(async () => (await unfinishedIn(next)).length === 0);
  await world.drive(old.close());
  await world.clock.advance("5m");

  expect((await next.tasks.get("first"))?.result).toBe("shipped by release 41");
  expect((await next.tasks.get("second"))?.result).toBe("shipped by release 42");
  const { items } = await next.tasks.list({ name: "report", since: "20m" });
  expect([...new Set(items.map(({ queue }) => queue))]).toEqual(["release-42"]);
  expect(posts).toEqual([]);
});

test("release queues: the wrong release on a kept queue pauses its workflows", async () => {
  await using world = createWorld();
  const deploy = deployer(world, []);
  const withStep = (name: string) => (code: string) =>
    SHORT(code).replace("await ctx.sleep", `await ctx.step("${name}", () => {}); $&`);
  const old = await deploy("41", withStep("charge"));
  await world.drive(old.tasks.enqueue("order", undefined, { id: "first" }));
  await world.clock.advance("3m");
  await world.drive(old.close());
  const next = await deploy("42", withStep("pay"));
  await world.drive(next.createWorker({ queues: ["release-41"], release: "42" }).start());
  await world.clock.advance("18m");
  expect((await next.tasks.get("first"))?.error).toMatchObject({ code: "REPLAY_DIVERGED" });
});

test("release queues: a schedule that only the old release has can be removed", async () => {
  await using world = createWorld();
  const posts: string[] = [];
  const deploy = deployer(world, posts);
  await deploy("41");
  const next = await deploy("42", (code) => code.replace("[nightly]", "[]"));
  await world.drive(next.schedules.remove("nightly"));
  await world.clock.advance("3m");
  expect(posts).toEqual([]);
});

test("release queues: releases that share a queue are still an unfinished deploy", async () => {
  await using world = createWorld();
  const posts: string[] = [];
  const deploy = deployer(world, posts);
  const old = await deploy("41");
  await deploy("42");
  await world.drive(old.createWorker({ queues: ["release-42"], release: "41" }).start());
  const findings = await checkDefinitions(old.store);
  expect(findings.map(({ code }) => code)).toEqual(["definition-differs"]);
  const differing = () => posts.filter((text) => text.includes("definition-differs"));
  await world.clock.advance("9m");
  expect(differing()).toEqual([]);
  await world.clock.advance("2m");
  expect(differing()).toHaveLength(1);
});

test("release queues: a loop and a retry stay in their queue until they are moved", async () => {
  await using world = createWorld();
  const posts: string[] = [];
  const deploy = deployer(world, posts);
  const edit = (code: string) =>
    SHORT(code)
      .replace("{ createApp,", "{ again, createApp,")
      .replace('"20m"', '"1m"')
      .replace("return ctx.run(ship);", "return again(undefined);")
      .replace(/run: \(\) => (`shipped.*?`)/, 'run: () => release > 41 ? $1 : JSON.parse("")');
  const old = await deploy("41", edit);
  await world.drive(old.tasks.enqueue("order", undefined, { id: "loop" }));
  await world.drive(old.tasks.enqueue("ship", undefined, { id: "failed" }));
  const next = await deploy("42", edit);
  await world.clock.advance("150s");
  expect(await unfinishedIn(next)).toEqual(["loop"]);
  const [queue = ""] = flagOf("etask tasks edit", "queue");
  await world.drive(next.tasks.edit("loop", { queue }));
  expect(await unfinishedIn(next)).toEqual([]);
  await world.drive(old.close());
  await world.clock.advance("150s");
  expect(await next.tasks.get("loop")).toMatchObject({ queue, state: "scheduled" });

  const [ended = ""] = flagOf("etask tasks failed", "queue");
  expect((await next.tasks.failed({ queue: ended })).items).toMatchObject([{ id: "failed" }]);
  await world.drive(next.tasks.retry("failed"));
  await world.clock.advance("1m");
  expect(posts.join()).toContain("waiting for a worker that serves queue release-41");
  await world.drive(next.tasks.edit("failed", { queue }));
  await world.clock.advance("5s");
  expect((await next.tasks.get("failed"))?.result).toBe("shipped by release 42");
});
