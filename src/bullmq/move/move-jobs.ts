/**
 * Moves queues between the real BullMQ and the layer, in three passes over all of them: check,
 * copy, remove. A refusal changes nothing, and a move that was interrupted can be repeated.
 */
import { type AppOptions, createApp, InvalidOptionsError, isEtaskError } from "../../index.ts";
import { appOptionsFor } from "../apps.ts";
import { asError } from "../errors.ts";
import { DEFAULT_PREFIX } from "../names.ts";
import { Queue } from "../queue.ts";
import { asTrial, invalid, refuseUnknown } from "../refusals.ts";
import { keepOf } from "../stored-job.ts";
import type { JobsOptions, Untyped } from "../types.ts";
import { copyJob, copyScheduler, holderOfId, requireFreeKey } from "./copies.ts";
import { RedisSide } from "./redis-side.ts";
import { Rehearsal } from "./rehearsal.ts";
import type { Contents, Side } from "./side.ts";
import { StoreSide } from "./store-side.ts";

/** The options of {@link moveJobs}. */
export interface MoveJobsOptions {
  /** The class `Queue` of the real BullMQ 5 or 6. */
  Queue: new (
    name: string,
    options: Untyped,
  ) => object;
  /** A client of ioredis. */
  connection: object;
  prefix?: string | undefined;
  /** Its `removeOnComplete` and `removeOnFail` apply to the jobs that would be kept forever. */
  defaultJobOptions?: JobsOptions | undefined;
  /** The options of your own app, if you have one. Default: the app on `ETASK_STORE`. */
  appOptions?: AppOptions | undefined;
}

/** What was moved, by queue. */
export type MoveReport = Record<string, { jobs: number; schedulers: number }>;

interface QueueMove {
  readonly name: string;
  readonly from: Side;
  readonly to: Side;
  readonly contents: Contents;
  readonly defaults: JobsOptions;
}

const PROBLEMS_SHOWN_MAX = 20;

/**
 * Moves the schedulers of these queues, and their jobs that have not ended. `direction` is
 * `"to-etask"` or `"to-redis"`.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) listing what cannot be moved. Nothing has been
 *   changed then.
 */
export async function moveJobs(
  direction: string,
  names: readonly string[],
  options: MoveJobsOptions,
): Promise<MoveReport> {
  requireArguments(direction, names, options);
  const { connection, prefix = DEFAULT_PREFIX, defaultJobOptions: defaults = {} } = options;
  const appOptions = options.appOptions ?? appOptionsFor(storeUrl());
  await using app = await createApp(appOptions);
  const opened: Queue[] = [];
  try {
    const moves: QueueMove[] = [];
    for (const name of new Set(names)) {
      // Without `skipMetasUpdate`, BullMQ would create a queue whose name is misspelled.
      const real = new options.Queue(name, { connection, prefix, skipMetasUpdate: true }) as Queue;
      const own = new Queue(name, { app, prefix });
      opened.push(real, own);
      const redis = new RedisSide(real, connection);
      const store = new StoreSide(own, await own.use(async (stored) => stored));
      const [from, to] = direction === "to-etask" ? [redis, store] : [store, redis];
      moves.push({ name, from, to, defaults, contents: await from.contents() });
    }
    const rehearse = (name: string) =>
      direction === "to-etask" ? new Rehearsal(name, appOptions, app.store.url) : undefined;
    await asTrial(() => check(moves, rehearse));
    const report: MoveReport = {};
    for (const move of moves) report[move.name] = await copy(move);
    for (const move of moves) await remove(move);
    for (const move of moves) await requireEmpty(move);
    return report;
  } finally {
    await Promise.all(opened.map((queue) => queue.close()));
  }
}

function requireArguments(
  direction: string,
  names: readonly string[],
  options: MoveJobsOptions,
): void {
  refuseUnknown("moveJobs", options, "Queue connection prefix defaultJobOptions appOptions");
  if (direction !== "to-etask" && direction !== "to-redis") {
    throw invalid("The direction", "to-etask or to-redis", direction);
  }
  if (!Array.isArray(names) || names.length === 0) throw invalid("The queues", "named", names);
  if (typeof options.Queue !== "function" || options.Queue === Queue) {
    throw invalid("Queue", "that of the real BullMQ, not of etask/bullmq", options.Queue);
  }
  if (typeof Object(options.connection).zrange !== "function") {
    throw new InvalidOptionsError("connection must be a client of ioredis, not its options.");
  }
}

function storeUrl(): string {
  const url = process.env.ETASK_STORE;
  if (url) return url;
  throw invalid("ETASK_STORE", "the URL of your store, as in postgres://localhost/app", url);
}

/** The job or template with the default removal, where it has none of its own. */
function withRemoval<Item extends { opts?: JobsOptions | undefined }>(
  item: Item,
  defaults: JobsOptions,
): Item {
  const opts = { ...item.opts };
  for (const name of ["removeOnComplete", "removeOnFail"] as const) {
    const { count, age } = keepOf(opts[name]);
    if ((count ?? age) === undefined && defaults[name] !== undefined) opts[name] = defaults[name];
  }
  return { ...item, opts };
}

async function check(
  moves: readonly QueueMove[],
  rehearse: (name: string) => Rehearsal | undefined,
): Promise<void> {
  const shown = await unknownQueues(moves);
  let count = shown.length;
  for (const move of moves) {
    await using rehearsal = rehearse(move.name);
    for await (const problem of problemsOf(move, rehearsal)) {
      count += 1;
      if (count <= PROBLEMS_SHOWN_MAX) shown.push(`- queue ${move.name}${problem}`);
    }
  }
  if (count === 0) return;
  if (count > shown.length) shown.push(`- and ${count - shown.length} more`);
  throw new InvalidOptionsError(`Nothing was moved, because of:\n${shown.join("\n")}`);
}

/** An empty queue leaves no trace in etask's store, so the other side may vouch for its name. */
async function unknownQueues(moves: readonly QueueMove[]): Promise<string[]> {
  const found = await Promise.all(moves.map(({ from }) => from.exists()));
  const problems: string[] = [];
  for (const [at, { name, from, to }] of moves.entries()) {
    if (found[at] || (found.includes(true) && (await to.exists()))) continue;
    const advice = "Check its name, the prefix and the URL, or leave it out.";
    problems.push(`- queue ${name}: It is not in ${from.place}. ${advice}`);
  }
  return problems;
}

async function* problemsOf(move: QueueMove, rehearsal?: Rehearsal): AsyncIterable<string> {
  const { from, to, contents, defaults } = move;
  for (const side of [from, to]) {
    if (await side.workerCount()) yield `: Workers run on ${side.place}. Stop them.`;
  }
  for (const obstacle of await from.obstacles()) yield `: ${obstacle}`;
  for (const [key, read] of contents.schedulers) {
    try {
      const moved = await read();
      if (!moved) continue;
      await rehearsal?.scheduler(key, {
        ...moved,
        template: withRemoval(moved.template, defaults),
      });
      await requireFreeKey(to, key, moved);
    } catch (error) {
      yield `, scheduler ${key}: ${asError(error).message}`;
    }
  }
  for (const [id, read] of contents.jobs) {
    try {
      const job = await read();
      if (!job) continue;
      await rehearsal?.job(withRemoval(job, defaults));
      await holderOfId(to, job);
    } catch (error) {
      const remedy = isEtaskError(error) ? " Or let the job run before the move." : "";
      yield `, job ${id}: ${asError(error).message}${remedy}`;
    }
  }
}

async function copy({ from, to, contents, defaults }: QueueMove): Promise<MoveReport[string]> {
  const counts = { jobs: 0, schedulers: 0 };
  await ((await from.queue.isPaused()) ? to.queue.pause() : to.queue.resume());
  await to.setGlobalConcurrency(await from.globalConcurrency());
  for (const read of contents.jobs.values()) {
    const job = await read();
    if (!job) continue;
    await copyJob(to, withRemoval(job, defaults));
    counts.jobs += 1;
  }
  for (const [key, read] of contents.schedulers) {
    const moved = await read();
    if (!moved) continue;
    await copyScheduler(to, key, { ...moved, template: withRemoval(moved.template, defaults) });
    counts.schedulers += 1;
  }
  return counts;
}

async function remove({ from: { queue }, contents }: QueueMove): Promise<void> {
  // Without its scheduler, such a job would be moved by itself after an interruption.
  for (const id of contents.replaced) await queue.remove(id);
  // BullMQ does not remove the next job of a scheduler that exists.
  for (const key of contents.schedulers.keys()) await queue.removeJobScheduler(key);
  // Redis searches its list from the newest job.
  for (const id of [...contents.jobs.keys()].reverse()) await queue.remove(id);
}

async function requireEmpty({ name, from }: QueueMove): Promise<void> {
  const { jobs, schedulers } = await from.contents();
  const [left] = [...jobs.keys(), ...schedulers.keys()];
  if (left === undefined) return;
  throw new Error(
    `The queue ${name} was moved, but ${from.place} has new jobs, such as ${left}. Stop its ` +
      "producers, and move it again.",
  );
}
