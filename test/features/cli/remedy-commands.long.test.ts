/** The commands of findings and reasons run as they are, and hit only what they say. */
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Command } from "commander";
import { expect, test } from "vitest";
import { shellOption } from "../../../src/base/text/shell-word.ts";
import { systemClock } from "../../../src/base/time/clock.ts";
import { checkWork, problemsIn } from "../../../src/diagnosis/diagnose.ts";
import { createApp, defineSignal, defineTask } from "../../../src/index.ts";
import { diagnose } from "../../support/diagnose.ts";
import { createWorld } from "../../support/world.ts";
import { makeSandbox } from "./command.ts";
import { allCommands, withinAt } from "./within.ts";

const SOURCES = ["broker/why", "diagnosis", "app/erase"].map((folder) =>
  join(import.meta.dirname, "../../../src", folder),
);
const AWKWARD = ["two words", `it's "so"`, "$HOME `id`", "--json", "-x y", "line\nbreak"];

/** Texts for the parts of a command that are more than a name. */
const SAMPLES: readonly (readonly [RegExp, string])[] = [
  [/^retry$/, "etask tasks retry a"],
  [/^verb$/, "get"],
  [/^kind$/, "running"],
  [/^filter$|^selectionText/, "--name a --reason error"],
  [/^skips$/, " --skip-warnings"],
  [/^fix\.dryRun/, " --dry-run"],
  [/keyOption/, " --key a"],
  [/^(given|limit \+ 1|durationText.*)$/, "2"],
  [/^starts$/, "2/1s"],
];

function split(line = ""): string[] {
  const script = `etask() { printf '%s\\0' "$@"; }; ${line}`;
  return execFileSync("bash", ["-c", script], { encoding: "utf8" }).split("\0").slice(0, -1);
}

/** Parses a line with the real command line, and returns the options instead of acting. */
async function parse(line: string | undefined): Promise<Record<string, unknown>> {
  const commands = allCommands();
  let options: Record<string, unknown> | undefined;
  for (const command of commands.values()) {
    if (command.commands.length > 0) continue;
    command.action(() => {
      options = command.optsWithGlobals();
    });
  }
  await (commands.get("etask") as Command).parseAsync(split(line), { from: "user" });
  if (!options) throw new Error(`No command: ${line}`);
  return options;
}

function sampleOf(part: string): string {
  const flag = /^shellOption\("(.*?)"/.exec(part)?.[1];
  return flag ? `${flag} a` : (SAMPLES.find(([fits]) => fits.test(part))?.[1] ?? "a");
}

/** Every text in a file that begins as a command, with samples for its variables. */
function commandsIn(path: string): string[] {
  const code = readFileSync(path, "utf8").replace(
    /^\s*(\/?\*|\/\/|\| ).*$|startsWith\(.*?\)/gm,
    "",
  );
  const texts = code.match(/"etask [^"]*"|`(etask |\$\{retry\})(\$\{[^}]*\}|[^`])*`/g) ?? [];
  const found = texts.map((text) =>
    text.slice(1, -1).replace(/\$\{([^}]*)\}/g, (_, part) => sampleOf(part)),
  );
  return found.flatMap((text) => (text.startsWith("etask ignores ") ? [] : text.split(" && ")));
}

// The source is read, so that the command of a new code is covered without being listed here.
test("commands: the command line accepts the command of every finding and reason", async () => {
  const files = SOURCES.flatMap((folder) => readdirSync(folder).map((name) => join(folder, name)));
  const sources = files.filter((path) => /(?<!\.test)\.ts$/.test(path));
  const lines = new Set(sources.flatMap(commandsIn));
  expect(lines.size).toBeGreaterThan(30);
  for (const line of lines) await expect(parse(line), line).resolves.toBeDefined();
  await expect(parse("etask tasks why")).rejects.toThrow("missing required argument");
  await expect(parse("etask tasks retry a --no-such")).rejects.toThrow("unknown option");
});

test.each(AWKWARD)("commands: the key or tag %j stays one argument", async (key) => {
  await using world = createWorld();
  const send = defineTask({ name: "mail", limit: { running: 1, key: () => key }, run: () => {} });
  const app = await world.app([send]);
  await app.createWorker({ statistics: false }).start();
  await app.limits.pause("mail", { key });
  await send.delay(undefined, { id: "s" });
  await world.clock.advance("40s");
  const [reason] = (await app.tasks.why("s")).reasons;
  expect(await parse(reason.command)).toEqual({ key });
  // `diagnose` would take such a key in a sentence for a flag.
  const findings = problemsIn(await checkWork(app.store, () => world.clock.now()));
  expect(findings).toMatchObject([{ command: reason.command }]);
  expect(await parse(`etask tasks list ${shellOption("--tag", key)}`)).toMatchObject({ tag: key });
});

test("commands: a remedy with a placeholder is never the command", async () => {
  await using world = createWorld();
  const signal = defineSignal("all paid");
  const order = defineTask({ name: "order", run: (_: number, ctx) => ctx.waitFor(signal) });
  const app = await world.app([order]);
  await order.delay(1, { id: "o" });
  const [unserved] = (await app.tasks.why("o")).reasons;
  expect(unserved.remedy).toContain("FILE");
  expect(unserved).not.toHaveProperty("command");
  await app.createWorker({ statistics: false, awake: 0 }).start();
  await world.clock.advance("1s");
  expect((await app.tasks.why("o")).reasons[0]).toMatchObject({
    remedy: "etask tasks signal o 'all paid' --value JSON",
    command: "etask tasks tree o",
  });
});

test("commands: that of 15 failures retries those, later ones, and no others", async () => {
  await using sandbox = await makeSandbox();
  const run = (isFinal: boolean) => {
    throw Object.assign(new Error("Down."), { name: isFinal ? "Final" : "Error" });
  };
  const retry = { attempts: 1, noRetry: ["Final"] };
  const [send, other] = [
    defineTask({ name: "send", retry, run }),
    defineTask({ name: "other", retry, run }),
  ];
  const ids = Array.from({ length: 15 }, (_, index) => `send-${index}`);
  const command = await sandbox.within(async ({ store }) => {
    await using app = await createApp({ store, tasks: [send, other], logger: false });
    await app.createWorker().start();
    for (const id of ids) {
      await (await send.delay(false, { id })).settle();
      await (await send.delay(true)).settle();
      await (await other.delay(false)).settle();
    }
    const findings = await diagnose(store, systemClock);
    const { command } = findings.find(({ task }) => task && ids.includes(task)) ?? {};
    await systemClock.sleep(2);
    await (await send.delay(false, { id: "later" })).settle();
    return command;
  });
  expect(command).toMatch(
    /--name send --reason error --error \S+ --since \S+ --skip-warnings --skip-cautions$/,
  );
  ids.push("later");
  const { code, stdout } = await withinAt(sandbox.store, ...split(command));
  expect([code, stdout.split("\n").sort()]).toEqual([0, ids.toSorted()]);
  const { items } = await sandbox.within((app) => app.tasks.list({ state: "pending" }));
  expect(items.map(({ id }) => id).sort()).toEqual(ids.toSorted());
});

test("commands: that of expired tasks lists all of them", async () => {
  await using sandbox = await makeSandbox();
  const late = defineTask({ name: "late", run: () => {} });
  const command = await sandbox.within(async ({ store }) => {
    await using app = await createApp({ store, tasks: [late], logger: false });
    await app.queues.pause("default");
    await app.createWorker().start();
    for (const id of ["a", "b"])
      await (await late.delay(undefined, { id, expiresIn: "1s" })).settle();
    return (await diagnose(store, systemClock)).find(({ code }) => code === "expired")?.command;
  });
  const { stdout } = await withinAt(sandbox.store, ...split(command));
  expect(stdout.match(/^\w+(?= +late +default +expired)/gm)).toEqual(["a", "b"]);
});

test("commands: unknown outcomes are listed, never retried together", async () => {
  await using world = createWorld();
  const pay = defineTask({ name: "pay", atMostOnce: true, run: () => new Promise(() => {}) });
  const app = await world.app([pay]);
  const worker = app.createWorker({ drain: 0, concurrency: 2 });
  await worker.start();
  for (const id of ["a", "b"]) await pay.delay(undefined, { id });
  await world.clock.advance("1s");
  await world.drive(worker.stop());
  const { command } =
    (await diagnose(app.store, world.clock)).find(({ code }) => code === "failed") ?? {};
  expect(command).toMatch(/^etask tasks failed /);
  expect(await parse(command)).toMatchObject({ name: expect.anything(), error: "OUTCOME_UNKNOWN" });
});

test("advice: a cancel that would undo other tenants' steps says so, and is not the command", async () => {
  await using world = createWorld();
  const tags = (tenant: string) => [`tenant:${tenant}`];
  const charge = defineTask({ name: "charge", tags, run: () => {} });
  let finish = () => {};
  const settled = new Promise<void>((resolve) => {
    finish = resolve;
  });
  const settle = defineTask({ name: "settle", warnAfter: "5s", run: () => settled });
  const monthly = defineTask({
    name: "monthly",
    async run(tenants: string[], ctx) {
      for (const each of tenants) await ctx.run(charge, each, { as: each, undo: () => {} });
      await ctx.run(settle, undefined);
    },
  });
  const app = await world.app([charge, settle, monthly]);
  await app.createWorker({ awake: 0 }).start();
  const handle = await monthly.delay(["a", "b", "c"], { id: "m" });
  await world.clock.advance("10s");
  const erase = async () => (await world.drive(app.erase({ tag: "tenant:a" }))).left;
  expect(await erase()).toMatchObject([
    {
      text: expect.stringMatching(/Wait until.*undo the finished ones.*tenant:b.*tenant:c/),
      command: "etask tasks tree m",
    },
  ]);
  await expect(app.tasks.remove("m")).rejects.toThrow(/once they have ended.*undo the finished/);
  expect(await diagnose(app.store, world.clock)).toMatchObject([
    {
      message: expect.stringContaining("fails workflow m"),
      caution: expect.stringContaining("undoes its finished steps"),
      command: "etask tasks tree m",
    },
  ]);
  finish();
  await world.drive(handle.result());
  expect(await erase()).toMatchObject([
    { text: expect.stringContaining("tenant:b"), command: "etask tasks remove m" },
  ]);
});
