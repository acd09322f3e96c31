/** Puts a task in each situation, and at once asks each reader for its state and its time. */
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { followTask } from "../../../src/client/index.ts";
import { createTaskFeed, type TaskFeed } from "../../../src/dashboard/index.ts";
import {
  defineTask,
  type TaskContext,
  type TaskHandle,
  type TaskView,
} from "../../../src/index.ts";
import { withinAt } from "../../features/cli/within.ts";
import { postgresForFile } from "../../support/postgres-harness.ts";
import { FLOWS, openShop, type Shop, SOON } from "./shop.ts";
import { go } from "./ways.ts";

const server = postgresForFile();
const mail = defineTask({ name: "mail", run: (_: unknown) => {} });
const FIRST = new Date(Date.now() + 3_600_000);
const SECOND = new Date(Date.now() + 7_200_000);
const pages = createServer((request, response) => void feed.node(request, response));
let shop: Shop;
let feed: TaskFeed;

beforeAll(async () => {
  shop = await openShop(server().url, [mail]);
  await shop.app.createWorker({ queues: ["naps"], awake: 0 }).start();
  feed = createTaskFeed(shop.app, { secret: "s".repeat(32) });
  await new Promise<void>((resolve) => pages.listen(0, "127.0.0.1", resolve));
});

// Runs before the hook that stops the server.
afterAll(async () => {
  pages.closeAllConnections();
  pages.close();
  await shop[Symbol.asyncDispose]();
});

interface Answer {
  readonly state?: unknown;
  readonly dueAt?: unknown;
}

interface Reader {
  /** It shows stored tasks, so neither a request nor an id that has joined another task. */
  readonly isList?: true;
  readonly lacksTime?: true;
  read(id: string): Promise<Answer | undefined>;
}

async function firstOf<T>(source: AsyncIterable<T>): Promise<T | undefined> {
  for await (const each of source) return each;
  return undefined;
}

const READERS: Readonly<Record<string, Reader>> = {
  state: { read: (id) => shop.app.tasks.handle(id).state() },
  watch: { read: (id) => firstOf(shop.app.tasks.handle(id).watch()) },
  get: { read: (id) => shop.app.tasks.get(id) },
  tree: { read: async (id) => (await shop.app.tasks.tree(id))?.task },
  why: { lacksTime: true, read: (id) => shop.app.tasks.why(id) },
  HTTP: { read: (id) => shop.http(shop.app, "tasks.get", { id }) },
  "the command line": {
    read: async (id) => {
      const { code, stdout, stderr } = await withinAt(shop.store, "tasks", "get", id, "--json");
      if (code !== 0) throw new Error(stderr);
      return JSON.parse(stdout);
    },
  },
  "the feed": {
    read: (id) => {
      const url = `http://127.0.0.1:${(pages.address() as AddressInfo).port}/progress`;
      return firstOf(followTask(url, feed.token(id)));
    },
  },
  list: {
    isList: true,
    read: async (id) => (await shop.app.tasks.list({ prefix: id })).items[0],
  },
  "the SQL view": {
    isList: true,
    read: async (id) =>
      (await shop.sql('select state, due_at as "dueAt" from etask.tasks where id = $1', id))[0],
  },
};

interface Situation {
  /** `undefined`: there is no such task. */
  readonly state: string | undefined;
  readonly dueAt?: Date;
  readonly isRequest?: true;
  /** It takes a while to get there, so all readers look at one task. */
  readonly isSlow?: true;
  /** Returns the id to ask for. */
  make(): Promise<{ readonly id: string }>;
}

async function changed(made: Promise<TaskHandle>, change: (task: TaskHandle) => Promise<unknown>) {
  const task = await made;
  await change(task);
  return task;
}

function flowUntil(
  run: (ctx: TaskContext) => unknown,
  holds: (view: TaskView) => unknown,
  queue = FLOWS,
) {
  const reached = (task: TaskHandle) =>
    vi.waitFor(async () => expect(holds(await task.state())).toBeTruthy(), SOON);
  return changed(shop.flow(run, queue), reached);
}

async function fromSql(options: object) {
  const [row] = await shop.sql("select etask.enqueue('mail', '1', $1) as id", options);
  return row as { readonly id: string };
}

const asleep = () =>
  flowUntil(
    (ctx) => ctx.sleep("nap", FIRST),
    (view) => view.asleep,
    "naps",
  );
const fail = () => Promise.reject(new Error("Broken."));

const SITUATIONS: Readonly<Record<string, Situation>> = {
  pending: { state: "pending", make: () => mail.delay(1) },
  delayed: { state: "scheduled", dueAt: FIRST, make: () => mail.delay(1, { at: FIRST }) },
  rescheduled: {
    ...{ state: "scheduled", dueAt: SECOND },
    make: () => changed(mail.delay(1, { at: FIRST }), (task) => task.reschedule({ at: SECOND })),
  },
  cancelled: { state: "cancelled", make: () => changed(mail.delay(1), (task) => task.cancel()) },
  succeeded: {
    state: "succeeded",
    make: () => changed(mail.delay(1, { queue: FLOWS }), (task) => task.result()),
  },
  "retried after a failure": {
    ...{ state: "scheduled", dueAt: FIRST },
    make: () =>
      changed(
        flowUntil(fail, ({ state }) => state === "failed"),
        ({ id }) => shop.app.tasks.retry(id, { at: FIRST }),
      ),
  },
  removed: {
    state: undefined,
    make: () =>
      changed(mail.delay(1), (task) => task.cancel().then(() => shop.app.tasks.remove(task.id))),
  },
  "just committed": { state: "pending", make: () => shop.commit((tx) => mail.delay(1, { tx })) },
  "just requested from SQL": {
    ...{ state: "scheduled", dueAt: FIRST, isRequest: true },
    make: () => fromSql({ at: FIRST }),
  },
  "joined by a request": {
    ...{ state: "scheduled", dueAt: FIRST, isRequest: true },
    make: () => mail.delay(1, { unique: "one", at: FIRST }).then(() => fromSql({ unique: "one" })),
  },
  asleep: { state: "scheduled", dueAt: FIRST, make: asleep },
  "rescheduled in its sleep": {
    ...{ state: "scheduled", dueAt: SECOND },
    make: () => changed(asleep(), (task) => task.reschedule({ at: SECOND })),
  },
  "awake, and waits for a signal": {
    ...{ state: "running", isSlow: true },
    make: () =>
      flowUntil(
        (ctx) => ctx.waitFor(go),
        (view) => view.waitsFor,
      ),
  },
};

function unlessMissing(
  error: Error & { readonly status?: number; readonly code?: string },
): undefined {
  if (error.status === 404 || /TASK_NOT_FOUND/.test(`${error.code} ${error.message}`)) return;
  throw error;
}

test.for(Object.entries(SITUATIONS))(
  "readers: all agree on a task that is %s",
  async ([, situation]) => {
    const got: Record<string, string> = {};
    const wanted: Record<string, string> = {};
    const one = situation.isSlow && (await situation.make());
    for (const [name, reader] of Object.entries(READERS)) {
      if (reader.isList && situation.isRequest) continue;
      const text = ({ state, dueAt }: Answer = {}) =>
        dueAt && !reader.lacksTime
          ? `${state} until ${new Date(dueAt as Date).toJSON()}`
          : `${state}`;
      // Each reader gets its own task, so that none profits from the wait of another.
      const { id } = one ?? (await situation.make());
      got[name] = await reader.read(id).catch(unlessMissing).then(text, String);
      wanted[name] = text(situation);
    }
    expect(got).toEqual(wanted);
  },
);
