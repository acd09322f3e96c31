/** The commands of `docs/operating/restore.md`, on a store with undos and hooks. */

import { readFileSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import { type App, createApp, defineTask, FinalError } from "../../../src/index.ts";
import { del, put } from "../../../src/store/part.ts";
import { readTask, type StoredTask } from "../../../src/task/read/task-reader.ts";
import { currentState } from "../../../src/task/records/current.ts";
import { entriesOf } from "../../../src/task/records/index-entries.ts";
import { isFinal } from "../../../src/task/records/state.ts";
import { WITH_STEPS } from "../../../src/task/records/task-format.ts";
import { HANG_MS } from "../../support/hang.ts";
import { makeSandbox } from "../cli/command.ts";

const PAGE = readFileSync(new URL("../../../docs/operating/restore.md", import.meta.url), "utf8");
const SECTIONS = PAGE.split(/^## /m).slice(1);
const IN_BLOCK = /^npx etask (.*)$/gm;
const IN_TEXT = /`etask (.*?)`/g;
const LONG_WAIT = { timeout: HANG_MS };

function commandsOf(heading: string, pattern = IN_BLOCK): string[] {
  const section = SECTIONS.find((text) => text.startsWith(`${heading}\n`)) ?? "";
  const commands = [...section.matchAll(pattern)].map(([, command = ""]) => command);
  expect(commands).not.toEqual([]);
  return commands;
}

function defineShop(calls: string[]) {
  const note = (call: string) => () => void calls.push(call);
  const ship = defineTask({
    name: "ship",
    queue: "depot",
    atMostOnce: true,
    run: note("ship"),
    onFailed: note("hook of ship"),
  });
  const order = defineTask({
    name: "order",
    async run(_: undefined, ctx) {
      await ctx.step("charge", note("charge"), { undo: note(`refund ${ctx.id}`) });
      return ctx.run(ship, undefined, { undo: note("recall") });
    },
    onFailed: note("hook of order"),
  });
  const invoice = defineTask({
    name: "invoice",
    async run(_: undefined, ctx) {
      // Its hook has to wait in the backup.
      await ctx.app.queues.pause("default");
      throw new FinalError("no address");
    },
    onFailed: note("hook of invoice"),
  });
  return { ship, order, invoice };
}

async function openTasks({ tasks }: App): Promise<string[]> {
  const { items } = await tasks.list();
  return items.filter(({ state }) => !isFinal(state)).map(({ id }) => id);
}

/** Orders 7 and 8 are paid and wait for their parcels. The refund of order 9 and a hook are due. */
async function createBackup() {
  const sandbox = await makeSandbox();
  onTestFinished(async () => sandbox[Symbol.asyncDispose]());
  const calls: string[] = [];
  const shop = defineShop(calls);
  const open = () => createApp({ store: sandbox.store, tasks: Object.values(shop), logger: false });
  await using app = await open();
  const worker = app.createWorker({ queues: ["default"] });
  await worker.start();
  for (const id of ["order-7", "order-8", "order-9"]) {
    await shop.order.delay(undefined, { id });
    await expect.poll(() => app.tasks.get(`${id}/ship`), LONG_WAIT).toBeDefined();
  }
  await (await shop.invoice.delay(undefined)).settle();
  await worker.stop();
  await app.queues.resume("default");
  await app.tasks.cancel("order-9");
  expect(calls.splice(0)).toEqual(["charge", "charge", "charge"]);
  return {
    get: (id: string) => sandbox.within(({ tasks }) => tasks.get(id)),
    /** Returns what the commands print. */
    async run(commands: readonly string[]) {
      let printed = "";
      for (const command of commands) {
        const words = command.replaceAll("'", "").split(" ");
        const here = words.map((word) => (word.startsWith("postgres:") ? sandbox.store : word));
        const { code, stdout, stderr } = await sandbox.etask(...here);
        expect(code, `${command}: ${stderr}`).toBe(command === "doctor" ? 1 : 0);
        printed += `${stdout}\n${stderr}\n`;
      }
      return printed;
    },
    /** The parcel of order 7 is being shipped by a worker of which there is no record. */
    async loseWorker() {
      const state = { state: "running", attempt: 1, at: 0, worker: "w", hand: 1, began: 1 };
      await sandbox.within(async ({ store }) => {
        const { spec } = (await readTask(store, "order-7/ship")) as StoredTask;
        const ready = entriesOf(spec, currentState(spec, undefined)).map(({ key }) => del(key));
        const writes = [...ready, put("task/order-7/ship#state", WITH_STEPS.encode(state))];
        await store.commit([{ guards: [], writes }]);
      });
    },
    /** Returns the calls of a worker that runs until all tasks have ended. */
    async work() {
      await using restored = await open();
      await restored.createWorker({ queues: ["default", "depot"] }).start();
      await expect.poll(() => openTasks(restored), LONG_WAIT).toEqual([]);
      return calls.toSorted();
    },
  };
}

const WAS_DUE = ["hook of invoice", "refund order-9"];

test("restore.md: each section has a test below", () => {
  expect(SECTIONS.map((text) => text.split("\n")[0])).toEqual([
    "After a planned restore",
    "Review the tasks",
    "After a failover",
    "Copy production to staging",
    "Running tasks without a worker",
  ]);
});

test.each(["pending", "running"])("restore.md: the review resolves a %s step", async (state) => {
  const backup = await createBackup();
  await backup.run(commandsOf("After a planned restore"));
  if (state === "running") {
    await backup.loseWorker();
    await backup.run(commandsOf("Running tasks without a worker", IN_TEXT));
    expect(await backup.get("order-7/ship")).toMatchObject({ error: { code: "OUTCOME_UNKNOWN" } });
  }
  const printed = await backup.run(commandsOf("Review the tasks"));
  expect(printed).toMatch(/task +order-7\/ship .*etask tasks resolve ID/s);
  expect(await backup.work()).toEqual(WAS_DUE);
  expect(await backup.get("order-7")).toMatchObject({ result: { parcel: "p_81" } });
  expect(await backup.get("order-8")).toMatchObject({ state: "cancelled" });
});

test("restore.md: the commands after a failover pause and undo nothing", async () => {
  const backup = await createBackup();
  const commands = commandsOf("After a failover", IN_TEXT);
  // The last one records the loss, which no process has lived through here.
  const printed = await backup.run([...commands.slice(-1), ...commands.slice(0, -1)]);
  expect(printed).toMatch(/has lost writes.*task +order-7\/ship .*Dismissed the finding/s);
  expect(await backup.work()).toEqual([...WAS_DUE, "ship", "ship"]);
});

test("restore.md: staging runs no code for the tasks of production", async () => {
  const backup = await createBackup();
  await backup.loseWorker();
  await backup.run(commandsOf("Copy production to staging"));
  expect(await backup.work()).toEqual([]);
});
