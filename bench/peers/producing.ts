import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import type { Client, Destination, Job } from "./contender.ts";
import {
  type AwaitReply,
  type Commands,
  type FlowReply,
  latencyOf,
  nowMs,
  type Replies,
  type Sent,
} from "./protocol.ts";

/** Tasks of one bulk call, and bulk calls at once, for every contender. */
const CHUNK = 1_000;
const CHUNKS_IN_FLIGHT = 4;

/** A flow that has so many tasks under way does not keep up. */
const UNDER_WAY_MAX = 5_000;
const TICK_MS = 1;

/** How long the last tasks of a flow may take to come back. */
const LAST_MS_MAX = 30_000;

/** What the JSON of a job has besides its payload. */
const ENVELOPE_BYTES = 14;

/** Enqueues one task a call, `inFlight` callers at once for each client. */
export function enqueueSingles(
  clients: readonly Client[],
  { queue, count, inFlight, bytes, forMs, inTransaction }: Commands["enqueue"],
): Promise<Sent> {
  const job = jobOf(bytes);
  const to: Destination = { queue };
  return sendAll({ count, forMs, callers: inFlight * clients.length, most: 1 }, (_, caller) => {
    const client = clients[caller % clients.length];
    const enqueue = inTransaction ? client?.enqueueInTransaction : client?.enqueue;
    if (enqueue === undefined) throw new Error("This client has no transactions.");
    return enqueue.call(client, job, to);
  });
}

/** Enqueues a thousand tasks a call, several calls at once. */
export function enqueueBulk(
  client: Client,
  { count, bytes, forMs, progress, lastsMs, at, customers, ...given }: Commands["bulk"],
): Promise<Sent> {
  const more = { ...(progress && { progress }), ...(lastsMs && { lastsMs }), ...(at && { at }) };
  const next = roundRobin({ ...jobOf(bytes), ...more }, customers);
  const to = destinationOf(given);
  return sendAll({ count, forMs, callers: CHUNKS_IN_FLIGHT, most: CHUNK }, (size) =>
    client.enqueueMany(Array.from({ length: size }, next), to),
  );
}

/** Without what only the command says. */
function destinationOf({ queue, dueAt, limit }: Destination): Destination {
  return { queue, ...(dueAt !== undefined && { dueAt }), ...(limit && { limit }) };
}

/** Gives the job to one customer after the other, where there are some. */
function roundRobin(job: Job, customers: readonly string[] = []): () => Job {
  const jobs = customers.map((customer): Job => ({ ...job, customer }));
  let calls = 0;
  return () => {
    calls += 1;
    return jobs[calls % jobs.length] ?? job;
  };
}

/** Begins workflows, several calls at once, each with about as many tasks as a bulk call. */
export async function beginWorkflows(
  client: Client,
  { workflow, count, bytes }: Commands["begin"],
): Promise<Replies["begin"]> {
  const job = jobOf(bytes);
  const at = nowMs();
  const most = Math.max(1, Math.floor(CHUNK / workflow.parts));
  const forMs = Number.POSITIVE_INFINITY;
  await sendAll({ count, forMs, callers: CHUNKS_IN_FLIGHT, most }, async (size) => {
    if (client.begin === undefined) throw new Error("This client has no workflows.");
    await client.begin(workflow, job, size);
  });
  return { at };
}

interface Sending {
  readonly count: number;
  readonly forMs: number;
  readonly callers: number;
  /** Tasks of one call. */
  readonly most: number;
}

/** Sends `count` tasks, or as many as the time allows; every caller waits for its call. */
async function sendAll(
  { count, forMs, callers, most }: Sending,
  send: (size: number, caller: number) => Promise<unknown>,
): Promise<Sent> {
  const startedAt = performance.now();
  const until = startedAt + forMs;
  let begun = 0;
  let done = 0;
  const caller = async (_: unknown, index: number) => {
    while (begun < count && performance.now() < until) {
      const size = Math.min(most, count - begun);
      begun += size;
      await send(size, index);
      done += size;
    }
  };
  await Promise.all(Array.from({ length: callers }, caller));
  return { count: done, ms: performance.now() - startedAt };
}

/**
 * Enqueues at the rate given, whether or not answers keep up. The clock of a task starts when it is
 * enqueued. Where the client can wait for results, the producer waits for all of them.
 */
export async function enqueueFlow(
  client: Client,
  { queue, rate, forMs, warmMs, bytes, steps, random, awaited = true }: Commands["flow"],
): Promise<FlowReply> {
  const call = awaited ? callOf(client, queue, steps) : undefined;
  const next = random ? randomJobOf : jobOf;
  const results: number[] = [];
  const underWay = new Set<Promise<void>>();
  const startedAt = performance.now();
  const elapsed = () => performance.now() - startedAt;
  const send = async () => {
    const timed = elapsed() >= warmMs;
    const at = nowMs();
    const job: Job = timed ? { ...next(bytes), at } : next(bytes);
    await (call ? call(job) : client.enqueue(job, { queue }));
    if (timed) results.push(nowMs() - at);
  };
  let sent = 0;
  let skipped = 0;
  let failure: unknown;
  while (elapsed() < forMs && failure === undefined) {
    for (const due = Math.floor((elapsed() * rate) / 1_000); sent + skipped < due;) {
      if (underWay.size >= UNDER_WAY_MAX) {
        skipped += 1;
        continue;
      }
      sent += 1;
      const task: Promise<void> = send()
        .catch((error: unknown) => {
          failure ??= error;
        })
        .finally(() => underWay.delete(task));
      underWay.add(task);
    }
    await new Promise((resolve) => setTimeout(resolve, TICK_MS));
  }
  await within(LAST_MS_MAX, Promise.all(underWay), () => `${underWay.size} tasks are missing`);
  if (failure !== undefined) throw failure;
  return { sent, skipped, ...(call && { results: latencyOf(results) }) };
}

/** Enqueues each task when it is due, and sleeps in between. Its clock starts with its call. */
export async function enqueueArrivals(
  client: Client,
  { queue, atMs, inFlightMax, workflow, bytes }: Commands["arrivals"],
): Promise<Replies["arrivals"]> {
  const send = (job: Job) => {
    if (workflow === undefined) return client.enqueue(job, { queue });
    if (client.begin === undefined) throw new Error("This client has no workflows.");
    return client.begin(workflow, job, 1);
  };
  const arrivals = atMs.map((ms) => ({ ms, job: randomJobOf(bytes) }));
  const underWay = new Set<Promise<unknown>>();
  const failures: unknown[] = [];
  const at = nowMs();
  for (const { ms, job } of arrivals) {
    const earlyMs = Math.round(at + ms - nowMs());
    if (earlyMs > 0) await sleep(earlyMs);
    if (underWay.size >= inFlightMax) await Promise.race(underWay);
    const call: Promise<unknown> = send({ ...job, at: nowMs() })
      .catch((error: unknown) => failures.push(error))
      .finally(() => underWay.delete(call));
    underWay.add(call);
  }
  await Promise.all(underWay);
  if (failures.length > 0) throw failures[0];
  return { at };
}

/** What enqueues a job and waits for its result, if the client can. */
function callOf({ call, callSteps }: Client, queue: string, steps: number | undefined) {
  if (steps === undefined) return call && ((job: Job) => call(job, { queue }));
  if (callSteps === undefined) throw new Error("This client has no function steps.");
  return (job: Job) => callSteps(steps, job);
}

/** Callers that each enqueue a task, wait for its result, and begin again. */
export async function awaitResults(
  client: Client,
  { callers, forMs, bytes, customers, ...given }: Commands["await"],
): Promise<AwaitReply> {
  const { call } = client;
  if (call === undefined) throw new Error("This client cannot wait for results.");
  const next = roundRobin(jobOf(bytes), customers);
  const to = destinationOf(given);
  const results: number[] = [];
  const startedAt = performance.now();
  const until = startedAt + forMs;
  const caller = async () => {
    do {
      const calledAt = performance.now();
      await call.call(client, next(), to);
      results.push(performance.now() - calledAt);
    } while (performance.now() < until);
  };
  const all = Promise.all(Array.from({ length: callers }, caller));
  await within(forMs + LAST_MS_MAX, all, () => `only ${results.length} results came`);
  const ms = performance.now() - startedAt;
  return { calls: results.length, ms, results: latencyOf(results) };
}

/** A job whose JSON has so many bytes. */
export function jobOf(bytes: number): Job {
  return { payload: "x".repeat(Math.max(0, bytes - ENVELOPE_BYTES)) };
}

/** The same with random text, which PostgreSQL cannot compress. */
export function randomJobOf(bytes: number): Job {
  return { payload: randomBytes(bytes).toString("base64").slice(ENVELOPE_BYTES, bytes) };
}

/** @throws Error when `promise` takes longer. */
async function within<T>(ms: number, promise: Promise<T>, what: () => string): Promise<T> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(new Error(`After ${ms} ms ${what()}.`)), ms);
  });
  return Promise.race([promise, late]).finally(() => clearTimeout(timer));
}
