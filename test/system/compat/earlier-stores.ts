/** A store of each earlier release, and how to work it off. */
import { readFile, writeFile } from "node:fs/promises";
import { gunzipSync } from "node:zlib";
import { expect, vi } from "vitest";
import * as agents from "../../../src/ai/index.ts";
import { type Clock, systemClock } from "../../../src/base/time/clock.ts";
import { encrypt } from "../../../src/codec/index.ts";
import { answerApproval, approvalChunks } from "../../../src/dashboard/feed/approval.ts";
import * as etask from "../../../src/index.ts";
import { put } from "../../../src/store/part.ts";
import { currentRevision } from "../../../src/task/read/current-revision.ts";
import { HANG_MS } from "../../support/hang.ts";
import { CODEC_KEY, defineHalfWay040 } from "./half-way-040-tasks.ts";
import { defineHalfWay050 } from "./half-way-050-tasks.ts";
import { defineHalfWay060 } from "./half-way-060-tasks.ts";
import { defineHalfWay070 } from "./half-way-070-tasks.ts";
import { defineHalfWay080 } from "./half-way-080-tasks.ts";
import { defineHalfWay090 } from "./half-way-090-tasks.ts";
import { defineHalfWay0100 } from "./half-way-0100-tasks.ts";
import { defineHalfWay0110 } from "./half-way-0110-tasks.ts";
import { defineHalfWay } from "./half-way-tasks.ts";
import { leftBy } from "./left-records.ts";

const HOUR_MS = 3_600_000;
/** Each round is a new app, this long after the store was created. `slow` is served last. */
const ROUNDS = [
  { hours: 2, queues: ["default", "disk"] },
  { hours: 4, queues: ["default", "disk", "slow"] },
  { hours: 26, queues: ["default", "disk", "slow"] },
];

type Did = (effect: string) => string;

/** One store. */
export interface Stored {
  write(directory: string): Promise<void>;
  options(did: Did): etask.AppOptions;
  /** What a user does in the first round. */
  act(app: etask.App, did: Did): Promise<unknown>;
  /** Some of the ends that the other tests of this folder expect. */
  readonly ends: Readonly<Record<string, object>>;
}

const fixture = (name: string) => readFile(new URL(`./${name}`, import.meta.url));
const succeeded = (result: unknown) => ({ state: "succeeded", result });

const workflowsOf = (commit: string) => async (directory: string) => {
  await using store = await etask.openStore(`embedded:${directory}`, { inline: true });
  const { parts } = await leftBy(commit, await currentRevision(store));
  for (const { writes } of parts) {
    await store.commit(writes.map((write) => ({ guards: [], writes: [write] })));
  }
};

const PLAIN: Omit<Stored, "write"> = {
  options: () => ({
    tasks: [
      etask.defineTask({ name: "echo", run: (input: unknown) => input }),
      etask.defineTask({ name: "fails", run: (_: unknown, { attempt }) => `attempt ${attempt}` }),
    ],
  }),
  act: (app) => app.tasks.retry("failed"),
  ends: { failed: succeeded("attempt 3"), done: succeeded({ n: 1 }) },
};

const HALF_WAY: Omit<Stored, "write"> = {
  options: (did) => ({ tasks: defineHalfWay({ ...etask, did, isRepaired: true }).tasks }),
  act: (app) => app.tasks.retry("failed"),
  ends: {
    raced: succeeded(["raced 1", "raced 2"]),
    listens: succeeded(["one", "listens 1", "two", null]),
    sleeps: succeeded(["sleeps 1", "sleeps 2", null, "sleeps 3"]),
  },
};

/** By the release, or the commit or file that stands for it. */
export const STORES: Readonly<Record<string, Stored>> = {
  "records-1.json": {
    ...PLAIN,
    async write(directory) {
      await using store = await etask.openStore(`embedded:${directory}`, { inline: true });
      const records: Record<string, string> = JSON.parse(String(await fixture("records-1.json")));
      // A shared entry under `expire/` applies only to states of its own revision.
      const writes = Object.entries(records).map(([key, value]) => put(key, Buffer.from(value)));
      await store.commit(writes.map((write) => ({ guards: [], writes: [write] })));
    },
  },
  "embedded-2.mdb": {
    ...PLAIN,
    write: async (directory) =>
      writeFile(`${directory}/etask.mdb`, gunzipSync(await fixture("embedded-2.mdb.gz"))),
  },
  b7a3a9d: { ...HALF_WAY, write: workflowsOf("b7a3a9d") },
  d525e15b: { ...HALF_WAY, write: workflowsOf("d525e15b") },
  "0.4.0": {
    write: workflowsOf("dcff73f7"),
    options: (did) => ({
      tasks: defineHalfWay040(etask, { did, isRepaired: true }).tasks,
      codec: encrypt({ keys: [CODEC_KEY] }),
    }),
    async act(app, did) {
      await app.tasks.retry("blocked");
      await app.tasks.retry("died", { input: "revived" });
      for await (const event of app.tasks.handle("approval").stream(etask.defineStream("words"))) {
        if (event.type !== "chunk" || did(String(event.value)).endsWith("thanks")) continue;
        await app.callbacks.complete(String(event.value), "yes");
      }
    },
    ends: { secret: succeeded("secret payout"), blocked: succeeded("blocked buys tea") },
  },
  "0.5.0": {
    write: workflowsOf("cfc0747b"),
    options: (did) => ({
      tasks: defineHalfWay050({ ...etask, ...agents }, { did, isRepaired: true }),
      payloadBytesMax: 2 ** 21,
    }),
    async act(app) {
      const [request] = await approvalChunks(app, "chat");
      await answerApproval(app, "chat", { id: `${request?.approvalId}`, approved: true });
    },
    ends: { large: succeeded(true), chat: { state: "succeeded" }, draft: { state: "cancelled" } },
  },
  "0.6.0": {
    write: workflowsOf("7ab7035f"),
    options: (did) => ({
      tasks: defineHalfWay060({ ...etask, ...agents }, { did, isRepaired: true }),
    }),
    async act(app) {
      const [request] = await approvalChunks(app, "chat");
      await answerApproval(app, "chat", { id: `${request?.approvalId}`, approved: true });
      for (const queue of ["default", "disk"]) await app.queues.resume(queue);
    },
    ends: {
      order: succeeded("order ships"),
      final: succeeded("post publishes final"),
      format: succeeded("format sdb"),
      chat: { state: "succeeded" },
    },
  },
  "0.7.0": {
    write: workflowsOf("4a27ab9f"),
    options: (did) => defineHalfWay070(etask, { did, isRepaired: true }),
    async act(app) {
      await app.tasks.retry("order", { force: true });
      await app.tasks.handle("trip/trip/trip").settle();
      for (const name of ["declared", "edited"]) {
        expect(await app.schedules.get(name)).toMatchObject({ cron: "0 4 15 * *" });
        expect(await (await app.schedules.trigger(name)).result()).toBe(`report ${name}`);
      }
    },
    ends: {
      "trip/trip/trip": { state: "cancelled" },
      order: succeeded("order ends"),
      invoice: succeeded("invoice sends"),
    },
  },
  "0.8.0": {
    write: workflowsOf("2b19580e"),
    options: (did) => ({ tasks: defineHalfWay080(etask, { did, isRepaired: true }) }),
    async act(app) {
      await app.tasks.retry("mail");
      await app.tasks.cancel("paused", { undo: false });
    },
    ends: {
      accepted: succeeded("accepted does send"),
      resumed: succeeded("resumed does send"),
      mail: succeeded("mail is posted"),
      paused: { state: "cancelled" },
    },
  },
  "0.9.0": {
    write: workflowsOf("067bea87"),
    options: (did) => ({ tasks: defineHalfWay090(etask, { did, isRepaired: true }) }),
    act: async () => {},
    ends: { trip: succeeded("UNDO_FAILED") },
  },
  "0.10.0": {
    write: workflowsOf("1ac0ec46"),
    options: (did) => ({ tasks: defineHalfWay0100(etask, did) }),
    act: async () => {},
    ends: { letters: succeeded("noted ada,noted bob,noted cyd") },
  },
  "0.11.0": {
    write: workflowsOf("f55847ae"),
    options: (did) => ({ tasks: defineHalfWay0110(etask, did) }),
    act: async () => {},
    ends: { order: succeeded("ships after receipt"), again: succeeded("synced ada") },
  },
};

/** Real time from `at` on, on a host that has been up for as long. */
export function clockAt(at: number): Clock {
  const aheadMs = at - systemClock.now();
  const now = () => systemClock.now() + aheadMs;
  return { ...systemClock, now, uptime: now };
}

/** Works the store off. Returns the side effects, and the ends of the tasks that it had. */
export async function workOff(url: string, stored: Stored) {
  const effects: string[] = [];
  const did: Did = (effect) => effects[effects.push(effect) - 1] ?? "";
  const ends = new Map<string, unknown>();
  await using store = await etask.openStore(url, { inline: true });
  const { createdAt } = JSON.parse(Buffer.from((await store.get("meta"))?.value ?? []).toString());
  for (const [round, { hours, queues }] of ROUNDS.entries()) {
    const clock = clockAt(createdAt + hours * HOUR_MS);
    await using app = await etask.createApp({
      ...stored.options(did),
      store,
      clock,
      logger: false,
    });
    const list = async ({ isFirst = false } = {}) => {
      const { items } = await app.tasks.list({ limit: 1_000 });
      for (const { id, state, result } of items) {
        if (isFirst || ends.has(id)) ends.set(id, { state, result });
      }
      return items;
    };
    await list({ isFirst: round === 0 });
    await app.createWorker({ queues, awake: 0 }).start();
    if (round === 0) await stored.act(app, did);
    const isBusy = ({ state, queue, dueAt }: etask.TaskView) =>
      state === "running" ||
      (state === "pending" && queues.includes(queue)) ||
      (state === "scheduled" && Number(dueAt ?? Number.NaN) <= clock.now());
    await vi.waitFor(async () => expect((await list()).filter(isBusy)).toEqual([]), HANG_MS);
  }
  return { ends: Object.fromEntries(ends), effects: effects.sort() };
}
