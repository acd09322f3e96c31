/** `npx vitest run reference-tables -u` writes the generated parts of these pages. */
import { join } from "node:path";
import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { createProgram } from "../../../src/cli/program.ts";
import { serveAgent } from "../../../src/kinds/rpc/index.ts";
import { defineSchedule } from "../../../src/schedule/define-schedule.ts";
import { batched } from "../../../src/task/define/batch.ts";
import { collected } from "../../../src/task/define/collected.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { OPTION_TABLE } from "../../../src/task/define/enqueue-options.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { ROOT, textOf } from "../tidy/files.ts";
import { commandsText, optionsPartText, regenerated } from "./reference-tables.ts";

const tasks = [defineTask({ name: "t", run: () => {} })];

test("reference: docs/cli.md is up to date, and has every command", async () => {
  await using app = await createApp({ store: "memory:" });
  const latest = new Map<string, string>();
  const page = regenerated(textOf("docs/cli.md"), (words) => commandsText(words, app, latest));
  await expect(page).toMatchFileSnapshot(join(ROOT, "docs/cli.md"));
  const { commands } = createProgram({ output: {}, env: {} } as never);
  const names = commands.map((each) => each.name());
  expect(names.filter((name) => !page.includes(`**\`etask ${name}`))).toEqual([]);
});

const optionsPage = regenerated(textOf("docs/options.md"), optionsPartText);

/** The text under a heading of docs/options.md, up to the next heading. */
function sectionOf(heading: string): string {
  return optionsPage.split(/^#+ /m).find((text) => text.startsWith(`${heading}\n`)) ?? "";
}

/** The options that these sections explain, and the task options that they name as taken. */
function optionsUnder(...headings: string[]): string[] {
  const text = headings.map(sectionOf).join("\n");
  const taken = /^It also takes [^:]*:([^.]*)/m.exec(text)?.[1] ?? "";
  const found = [...text.matchAll(/^- `(\w+)`/gm), ...taken.matchAll(/`(\w+)`/g)];
  return [...new Set(found.map(([, name = ""]) => name))].sort();
}

const nope = { nope: 1 } as never;

/** The options that the refusal of an unknown one lists. */
async function knownTo(refused: () => unknown): Promise<string[]> {
  const error = await Promise.try(refused).then(String, (why: Error) => why.message);
  const [, names] = /nown options: (.*)\.$/.exec(error) ?? [];
  if (names === undefined) throw new Error(`This lists no options: ${error}`);
  return names.split(", ").sort();
}

function without(names: readonly string[], ...others: string[]): string[] {
  return names.filter((name) => !others.includes(name));
}

test("reference: docs/options.md is up to date", async () => {
  await expect(optionsPage).toMatchFileSnapshot(join(ROOT, "docs/options.md"));
});

test("reference: an option has its whole comment, and what a call changes about it", () => {
  const text = sectionOf("Task options").replaceAll(/\s+/g, " ");
  expect(text).toMatch(/- `totalTimeout`: [^`]+\. [^`]+\. From 1 s to 10 years\. Default/);
  expect(text).toContain("- In a call: Replaces the definition's limits");
});

test("reference: docs/options.md has every option of tasks and schedules", async () => {
  expect(optionsUnder("Task options")).toEqual(Object.keys(OPTION_TABLE).sort());
  const run = () => [];
  const nested = "retry timeout retention limit unique throttle debounce isolate".split(" ");
  for (const option of nested) {
    const known = await knownTo(() => defineTask({ name: "t", run, [option]: nope }));
    expect(optionsUnder(option), option).toEqual(known);
  }
  expect(optionsUnder("Batches")).toEqual(await knownTo(() => batched({ name: "t" }, nope, run)));
  expect(optionsUnder("Digests")).toEqual(await knownTo(() => collected({ name: "t" }, nope, run)));
  // The section's own text explains these two.
  const ofSchedules = without(await knownTo(() => defineSchedule(nope)), "task", "input");
  expect(optionsUnder("Schedules")).toEqual(ofSchedules);
});

test("reference: docs/options.md has every option of apps, workers and agents", async () => {
  await using app = await createApp({ store: "memory:", tasks });
  // These two are accepted, but have no effect.
  const ofApps = without(await knownTo(() => createApp(nope)), "strict", "replay");
  expect(optionsUnder("createApp")).toEqual(ofApps);
  const refusals = {
    beat: () => createApp({ store: "memory:", beat: nope }),
    alerts: () => createApp({ store: "memory:", alerts: nope }),
    createWorker: () => app.createWorker(nope),
    isolation: () => app.createWorker({ isolation: nope }),
    idle: () => app.createWorker({ idle: nope }),
    serveAgent: () => serveAgent(nope),
  };
  for (const [heading, refused] of Object.entries(refusals)) {
    expect(optionsUnder(heading), heading).toEqual(await knownTo(refused));
  }
});

test("reference: docs/options.md has every option of steps", async () => {
  const child = defineTask({ name: "child", run: () => {} });
  const steps: Readonly<Record<string, (ctx: TaskContext) => unknown>> = {
    step: (ctx) => ctx.step("a", () => {}, nope),
    run: (ctx) => ctx.run(child, undefined, nope),
    map: (ctx) => ctx.map(child, [], nope),
    waitFor: (ctx) => ctx.waitFor(defineSignal("go"), nope),
    callback: (ctx) => ctx.callback("a", nope),
  };
  const flow = defineTask({ name: "flow", run: (step: string, ctx) => steps[step]?.(ctx) });
  await using app = await createApp({ store: "memory:", tasks: [flow, child], logger: false });
  await app.createWorker().start();
  const known = (step: string) => knownTo(async () => (await flow.delay(step)).result());
  expect(optionsUnder("ctx.step", "Undo")).toEqual(await known("step"));
  expect(optionsUnder("ctx.run", "Undo")).toEqual(await known("run"));
  const ofRun = without(optionsUnder("ctx.run"), "streams", "largeResult");
  expect([...optionsUnder("ctx.map"), ...ofRun].sort()).toEqual(await known("map"));
  expect(optionsUnder("ctx.waitFor")).toEqual(await known("waitFor"));
  expect(optionsUnder("ctx.callback")).toEqual(await known("callback"));
});
