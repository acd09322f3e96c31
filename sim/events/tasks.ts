/** The event, the digests and their tasks, for the simulation and for storms. */
import type { App } from "../../src/app/app.ts";
import { defineEvent } from "../../src/app/define-event.ts";
import type { Clock } from "../../src/base/time/clock.ts";
import { collected } from "../../src/task/define/collected.ts";
import type { TaskContext } from "../../src/task/define/context.ts";
import type { FailedTask } from "../../src/task/define/failed-task.ts";
import { again } from "../../src/task/define/outcome.ts";
import { defineSignal } from "../../src/task/define/signal.ts";
import { defineTask } from "../../src/task/define/task.ts";
import type { Chance } from "../engine/chance.ts";
import type { Around } from "../world/handlers.ts";
import { DIGEST, type Item, type News, type Note, reminderOf, type Target } from "./notes.ts";

/** The queue of all these tasks. */
export const EVENTS_QUEUE = "events";

/** One life of a process. */
export interface Host {
  readonly clock: Clock;
  readonly chance: Chance;
  /** Records the attempts for the checks that all worlds have. */
  readonly around: Around;
  note(note: Note): void;
}

/** The input of a workflow. */
export interface Waiting {
  readonly target: Target;
  /** The sends whose signals its earlier rounds have read. */
  readonly heard: readonly number[];
}

const NEWS = defineSignal<{ n: number }>("news");
/** The value of the last signal, which no event sends. */
const CLOSING = { n: 0 };
const SIGNALS_PER_ROUND = 3;
const COMMON = { queue: EVENTS_QUEUE, retention: "30s" } as const;
const FAILURES = 0.3;

/** Defines them for one life. */
export function defineEventTasks(host: Host) {
  const { clock, note } = host;
  const tags = ({ target }: Waiting) => [target.tag];
  const run = recorded(host, (input: Waiting, ctx) => listen(host, input, ctx));
  const onFailed = ({ input: { target }, reason }: FailedTask<Waiting>) => {
    if (reason === "worker-lost") note({ kind: "lost", target });
  };
  const listener = defineTask({ name: "listener", ...COMMON, tags, run, onFailed });
  const reminder = defineTask({ name: "reminder", ...COMMON, tags, run, onFailed });
  // It has only the tag of its parent.
  const heir = defineTask({ name: "heir", ...COMMON, run, onFailed });
  const parent = defineTask({
    name: "parent",
    ...COMMON,
    tags,
    onFailed,
    run: recorded(host, async (input: Waiting, ctx) => {
      note({ kind: "child", at: clock.monotonic(), target: input.target });
      await ctx.run(heir, input);
    }),
  });
  const receipt = defineTask({
    name: "receipt",
    ...COMMON,
    retention: 0,
    run: recorded(host, async ({ n }: { n: number }, { id }) => note({ kind: "receipt", id, n })),
    onFailed: ({ id, input: { n } }: FailedTask<{ n: number }>) => note({ kind: "receipt", id, n }),
  });
  const event = defineEvent("news", (news: News, to) => {
    const { n, tag, cancels } = news;
    to.signal(listener, tag, NEWS, { n });
    if (cancels) to.cancel(reminder, tag);
    to.start(receipt, { n });
    if (cancels) to.start(reminder, { target: reminderOf(news), heard: [] });
    to.signal(heir, tag, NEWS, { n });
  });
  const digests = defineDigests(host);
  const tasks = [listener, reminder, heir, parent, receipt, ...Object.values(digests)];
  return { event, listener, reminder, parent, ...digests, tasks };
}

/** What {@link defineEventTasks} returns. */
export type EventTasks = ReturnType<typeof defineEventTasks>;

function recorded<In>({ around }: Host, work: (input: In, ctx: TaskContext) => Promise<unknown>) {
  return (input: In, ctx: TaskContext) => around({ n: 0, moves: [] }, ctx, () => work(input, ctx));
}

async function listen({ clock, note }: Host, input: Waiting, ctx: TaskContext) {
  const { target } = input;
  note({ kind: "running", at: clock.monotonic(), target });
  const heard = [...input.heard];
  for (let count = 0; count < SIGNALS_PER_ROUND; count += 1) {
    const { n } = (await ctx.waitFor(NEWS, { as: `news ${count}` })) as { n: number };
    if (n === CLOSING.n) return note({ kind: "closed", id: ctx.id, target, heard });
    heard.push(n);
  }
  return again({ target, heard });
}

function defineDigests(host: Host) {
  const { clock, chance, note } = host;
  const key = (item: Item) => item.key;
  const options = { key, size: DIGEST.size, wait: DIGEST.waitMs };
  const retry = { attempts: 3, backoff: "constant", delay: "300ms" } as const;
  const run = recorded(host, async (items: Item[], { id, idempotencyKey }) => {
    note({ kind: "list", id, at: clock.monotonic(), items, idempotencyKey });
    await clock.sleep(chance.pick([0, 50, 300]));
    if (chance.happens(FAILURES)) throw new Error("The mail server is down.");
  });
  const onFailed = ({ id, input: items }: FailedTask<Item[]>) =>
    note({ kind: "list", id, at: clock.monotonic(), items });
  const common = { ...COMMON, retry, onFailed };
  const limit = { key, unfinished: 1 };
  return {
    digest: collected<Item>({ name: "digest", ...common, retention: 0 }, options, run),
    ordered: collected<Item>({ name: "ordered", ...common, limit }, options, run),
  };
}

/**
 * Lets the workflows end that exist by now. Repeat it after the last send, until it resolves to
 * true: then all tasks of the queue have ended.
 */
export async function closeWorkflows({ tasks }: App): Promise<boolean> {
  const state = ["scheduled", "pending", "running"] as const;
  const { items } = await tasks.list({ queue: EVENTS_QUEUE, state, limit: 1_000 });
  const waiting = items.filter(({ name }) => ["listener", "reminder", "heir"].includes(name));
  // A task may end meanwhile, and a lost signal is sent again with the next call.
  await Promise.allSettled(waiting.map(({ id }) => tasks.signal(id, NEWS, CLOSING, { id: "end" })));
  return items.length === 0;
}
