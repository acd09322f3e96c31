/** The rows of `npm run bench -- features`. Each includes the run of the task that it causes. */
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import {
  type App,
  type AppOptions,
  collected,
  createApp,
  defineEvent,
  defineSignal,
  defineTask,
} from "etask";
import { httpTask, webhookTask } from "etask/tasks/http";
import { Transactions } from "../peers/contenders/transactions.ts";
import { empty, input } from "../tasks.ts";

const CONCURRENCY = 100;
const ENDPOINTS = 100;
const CHUNK = 5_000;
const SECRET = `whsec_${Buffer.alloc(32, 1).toString("base64")}`;

type Tasks = NonNullable<AppOptions["tasks"]>;

/** How much a measurement does. */
export interface Sizes {
  readonly calls: number;
  readonly callers: number;
  readonly cancelled: number;
  readonly paused: number;
}

/** What a variant works with. */
export interface Stage {
  readonly url: string;
  readonly sizes: Sizes;
  /** Is disposed of after the measurement. */
  readonly stack: AsyncDisposableStack;
  /** An app whose store calls are counted. */
  open(tasks: Tasks): Promise<App>;
  /** Makes so many calls, by all callers. */
  each(count: number, call: (n: number) => Promise<unknown>): Promise<unknown>;
  /** Calls `act`, and waits for so many attempts. Each must have this outcome. */
  untilAttempts(count: number, outcome: string, act: () => Promise<unknown>): Promise<void>;
}

/** What is measured. Its costs are divided by `count`. */
interface Load {
  readonly count: number;
  run(): Promise<unknown>;
}

/** One row. */
export interface Variant {
  readonly name: string;
  readonly needsPostgres?: boolean;
  /** It runs on the store of {@link fillWithPaused}. */
  readonly isBesidePaused?: boolean;
  /** One measurement takes seconds, so a default run does not repeat it. */
  readonly isLong?: boolean;
  /** It is not etask, so its calls are not counted. */
  readonly isPeer?: boolean;
  prepare(stage: Stage): Promise<Load>;
}

/** The options of a call. */
interface Options {
  readonly id?: string;
  readonly tx?: object;
}

type Mode = "" | "id" | "tx";

const news = defineSignal<typeof input>("news");
const waiting = defineTask({
  name: "bench.waiting",
  run: async (_input: typeof input, ctx) => void (await ctx.waitFor(news)),
});
const held = defineTask({ name: "bench.held", run: (_input: typeof input) => undefined });
const starting = defineEvent("starting", (data: typeof input, to) => to.start(empty, data));
const signalling = defineEvent("signalling", (tag: string, to) => {
  to.signal(waiting, tag, news, input);
});
const cancelling = defineEvent("cancelling", (tag: string, to) => to.cancel(empty, tag));

/** All of etask's rows, of which the plain task is the first. */
export function etaskVariants(sizes: Sizes): Variant[] {
  const [cancelled, paused] = [sizes.cancelled, sizes.paused].map((n) => n.toLocaleString("en"));
  const delay = (options: Options) => empty.delay(input, options);
  return [
    ...inModes("a plain task", ["", "tx"], (stage, mode) => starts(stage, mode, delay)),
    ...inModes("an event that starts a task", ["", "id", "tx"], (stage, mode) =>
      starts(stage, mode, (options) => starting.send(input, options)),
    ),
    { name: "a direct signal", prepare: (stage) => signals(stage, "", "directly") },
    ...inModes("an event that signals a workflow", ["", "id", "tx"], signals),
    {
      name: `\`cancelMany\` of ${cancelled}`,
      isLong: true,
      prepare: (stage) => cancels(stage, "directly"),
    },
    { name: `an event that cancels ${cancelled}`, isLong: true, prepare: cancels },
    ...[10, 100].flatMap((size) =>
      (["many keys", "one key"] as const).flatMap((keys) =>
        inModes(`an item in lists of ${size}, ${keys}`, ["", "id"], (stage, mode) =>
          items(stage, mode, size, keys),
        ),
      ),
    ),
    { name: "an `httpTask`", prepare: requests },
    { name: "a webhook", prepare: webhooks },
    { name: `a plain task beside ${paused} paused`, isBesidePaused: true, prepare: besidePaused },
  ];
}

/** Enqueues tasks of a paused type, in the queue of the plain ones. */
export async function fillWithPaused(store: string, count: number): Promise<void> {
  await using app = await createApp({ store, tasks: [held] });
  await app.types.pause(held.name);
  for (let left = count; left > 0; left -= CHUNK) {
    await held.delayMany(Array(Math.min(left, CHUNK)).fill(input));
  }
}

function inModes(
  name: string,
  modes: readonly Mode[],
  prepare: (stage: Stage, mode: Mode) => Promise<Load>,
): Variant[] {
  return modes.map((mode) => ({
    name: mode ? `${name}, with \`${mode}\`` : name,
    needsPostgres: mode === "tx",
    prepare: (stage) => prepare(stage, mode),
  }));
}

async function work(stage: Stage, tasks: Tasks): Promise<App> {
  const app = await stage.open(tasks);
  await app.createWorker({ concurrency: CONCURRENCY }).start();
  return app;
}

/** So many calls with the options of the mode, until `tasks` tasks have succeeded. */
function loadOf(
  stage: Stage,
  mode: Mode,
  call: (options: Options, n: number) => Promise<unknown>,
  count = stage.sizes.calls,
  tasks = count,
): Load {
  const transactions = mode === "tx" ? new Transactions(stage.url) : undefined;
  stage.stack.defer(() => transactions?.close());
  const callOnce = (n: number) =>
    transactions?.around((tx) => call({ tx }, n)) ?? call(mode ? { id: randomUUID() } : {}, n);
  return {
    count,
    run: () => stage.untilAttempts(tasks, "succeeded", () => stage.each(count, callOnce)),
  };
}

async function starts(stage: Stage, mode: Mode, call: (options: Options) => Promise<unknown>) {
  await work(stage, [empty]);
  return loadOf(stage, mode, call);
}

/** Each workflow has its own tag, and sleeps before the measurement begins. */
async function signals(stage: Stage, mode: Mode, directly?: "directly"): Promise<Load> {
  const app = await work(stage, [waiting]);
  const ids = Array.from({ length: stage.sizes.calls }, () => randomUUID());
  await stage.untilAttempts(ids.length, "asleep", () =>
    Promise.all(ids.map((id) => waiting.delay(input, { id, tags: [`order:${id}`] }))),
  );
  return loadOf(stage, mode, (options, n) =>
    directly
      ? app.tasks.signal(ids[n] as string, news, input)
      : signalling.send(`order:${ids[n]}`, options),
  );
}

async function cancels(stage: Stage, directly?: "directly"): Promise<Load> {
  const app = await work(stage, [empty]);
  const count = stage.sizes.cancelled;
  const tag = `tenant:${randomUUID()}`;
  await empty.delayMany(Array(count).fill(input), { in: "1d", tags: [tag] });
  const run = async () => {
    const done = directly
      ? (await app.tasks.cancelMany({ name: empty.name, tag })).done
      : (await cancelling.send(tag)).cancelled;
    if (done !== count) throw new Error(`${done} of ${count} tasks were cancelled.`);
  };
  return { count, run };
}

/** Every list becomes full, so none waits for its time. With many keys, each gets one list. */
async function items(stage: Stage, mode: Mode, size: number, keys: "many keys" | "one key") {
  const digest = collected(
    { name: "bench.digest" },
    { key: ({ key }: typeof input & { key: string }) => key, wait: "1h", size },
    () => undefined,
  );
  await work(stage, [digest]);
  const { calls, callers } = stage.sizes;
  const lists = Math.max(Math.ceil(calls / size), keys === "many keys" ? callers : 1);
  const prefix = randomUUID().slice(0, 8);
  const keyOf = (n: number) => `${prefix}-${keys === "many keys" ? n % lists : 0}`;
  const add = (options: Options, n: number) => digest.delay({ ...input, key: keyOf(n) }, options);
  return loadOf(stage, mode, add, lists * size, lists);
}

/** The URL of a server in this process, which accepts everything. */
async function listen({ stack }: Stage): Promise<string> {
  const server = stack.use(
    createServer((request, response) => {
      request.resume().on("end", () => response.writeHead(204).end());
    }),
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

async function requests(stage: Stage): Promise<Load> {
  const url = await listen(stage);
  const post = httpTask<typeof input>({ name: "bench.request", url });
  await work(stage, [post]);
  return loadOf(stage, "", () => post.delay(input));
}

async function webhooks(stage: Stage): Promise<Load> {
  const url = await listen(stage);
  const deliver = webhookTask({
    name: "bench.webhook",
    endpoint: () => ({ url, secret: SECRET }),
    allowPrivate: ["127.0.0.1"],
  });
  await work(stage, [deliver]);
  return loadOf(stage, "", (_, n) =>
    deliver.delay({ endpoint: `ep_${n % ENDPOINTS}`, type: "happened", data: input }),
  );
}

/** A new worker first reads past the paused tasks, which is not measured. */
async function besidePaused(stage: Stage): Promise<Load> {
  const app = await stage.open([empty, held]);
  await stage.untilAttempts(1, "succeeded", async () => {
    await empty.delay(input);
    await app.createWorker({ concurrency: CONCURRENCY }).start();
  });
  return loadOf(stage, "", () => empty.delay(input));
}
