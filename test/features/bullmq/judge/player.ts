/**
 * Runs a random program on one library. After each step it waits until the queue has settled, and
 * then reads all that a program can observe. Jobs go by their tags, because generated ids differ.
 * A comment `Difference:` marks what is left out because "Coming from BullMQ" lists it.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Queue, QueueEvents, QueueOptions, Worker } from "../../../../src/bullmq/index.ts";
import { HANG_MS } from "../../../support/hang.ts";
import { type Library, Processor, type ScriptedJob } from "./processor.ts";
import {
  LONG_MS,
  type NewJob,
  type Options,
  type Program,
  type Script,
  type Step,
  type Version,
} from "./programs.ts";

const STATES = ["waiting", "prioritized", "delayed", "active", "completed", "failed"] as const;
const POLL_MS = 5;
const PATIENCE_MS = HANG_MS / 2;

/** So high that only `rateLimit` holds jobs back. */
const LIMITER = { max: 10_000, duration: 1_000 };

/** Where a program runs. */
export interface Stage {
  readonly library: Library;
  /** What queues, workers and listeners need to reach the store. */
  readonly options: QueueOptions;
  readonly eventOptions?: object;
}

/** What is the same on both libraries. */
export interface Setup extends Omit<Program, "steps"> {
  readonly name: string;
  readonly version: Version;
  readonly defaults: Options;
}

export class Player implements AsyncDisposable {
  readonly #stage: Stage;
  readonly #version: Version;
  readonly #ordered: boolean;
  readonly #rotating: boolean;
  readonly #limited: boolean;
  readonly #queue: Queue<Script>;
  readonly #events: QueueEvents;
  readonly #processor: Processor;
  /** Schedulers have a queue and a worker of their own. */
  readonly #scheduled: Queue;
  readonly #scheduledWorker: Worker;
  readonly #scheduledRuns: string[] = [];
  readonly #workers: Worker<Script>[] = [];
  /** The label of each id: the id if the program gave it, or else the tag of its job. */
  readonly #labels = new Map<string, string>();
  readonly #heard: { readonly id: string; readonly event: string }[] = [];
  readonly #counts = { ended: 0, byQueue: 0, closes: 0 };
  #paused = false;

  constructor(stage: Stage, { name, version, ordered, rotating, limited, defaults }: Setup) {
    const queueOptions = { ...stage.options, defaultJobOptions: defaults };
    const { library, options } = stage;
    this.#stage = stage;
    this.#version = version;
    this.#ordered = ordered;
    this.#rotating = rotating;
    this.#limited = limited;
    this.#queue = new library.Queue<Script>(name, queueOptions);
    this.#processor = new Processor(library, this.#queue, ordered && !rotating);
    this.#scheduled = new library.Queue(`${name} scheduled`, queueOptions);
    this.#scheduledWorker = new library.Worker(`${name} scheduled`, async () => {}, options);
    this.#scheduledWorker.on("completed", (job) => {
      this.#scheduledRuns.push(`${job.name} ${job.data.tag}`);
    });
    this.#events = new library.QueueEvents(name, { ...options, ...stage.eventOptions });
    this.#listenToQueue();
  }

  /** A job's events count at its end, since only then it is certain that all have come. */
  #listenToQueue(): void {
    const histories = new Map<string, { events: string[]; starts: number }>();
    this.#events.on("added", ({ jobId, name }) => {
      histories.set(jobId, { events: [`added ${name}`], starts: 0 });
    });
    for (const event of ["waiting", "active", "delayed"] as const) {
      this.#events.on(event, ({ jobId }: { jobId: string }) => {
        const history = histories.get(jobId);
        history?.events.push(event);
        if (history && event === "active") history.starts += 1;
      });
    }
    const end = (jobId: string, event: string, outcome: unknown) => {
      this.#counts.byQueue += 1;
      const { otherwiseDelayed, runsById } = this.#processor;
      const { events = [], starts = 0 } = histories.get(jobId) ?? {};
      const skipped = otherwiseDelayed.has(jobId) && "delayed";
      const kept = events.splice(0).filter((each) => each !== skipped);
      // Difference: a job that is taken ahead and given back has these two once more.
      const history = kept.join().replaceAll(/(waiting,active)(,waiting,active)+/g, "$1");
      const missedStarts = Math.max(0, (runsById.get(jobId) ?? 0) - starts);
      // Difference: with a limiter, there may be further events.
      this.#hear(jobId, `queue: ${event}`, outcome, this.#limited || history, missedStarts);
    };
    this.#events.on("completed", ({ jobId, returnvalue }) => end(jobId, "completed", returnvalue));
    this.#events.on("failed", ({ jobId, failedReason }) => end(jobId, "failed", failedReason));
  }

  /** What the step has returned, and what is there once the queue has settled. */
  async play(step: Step): Promise<Record<string, unknown>> {
    await this.#events.waitUntilReady();
    const answer = await this.#do(step);
    await until(() => this.#unsettled());
    return { answer, ...(await this.#observe()) };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#processor.hold.released.resolve();
    await Promise.all([this.#closeWorkers(), this.#scheduledWorker.close(), this.#events.close()]);
    await Promise.all([this.#queue.close(), this.#scheduled.close()]);
  }

  async #do(step: Step): Promise<unknown> {
    const queue = this.#queue;
    switch (step.do) {
      case "add":
        return this.#label((await this.#add(step.job)).id);
      case "addBulk":
        for (const job of step.jobs) this.#expect(job);
        return (await queue.addBulk([...step.jobs])).map((job) => this.#label(this.#know(job).id));
      case "addAndWait":
        return (await this.#add(step.job)).waitUntilFinished(this.#events).then(
          (value) => ({ value: value ?? null }),
          (error: Error) => ({ error: error.message }),
        );
      case "closeDuring":
        return this.#closeDuring(step.job);
      case "retry":
      case "promote":
      case "remove":
        return this.#actOn(step.do, step.pick);
      case "open":
        return this.#open(step.concurrency);
      case "close":
        return this.#closeWorkers();
      case "pause":
      case "resume":
        this.#paused = step.do === "pause";
        return queue[step.do]();
      case "obliterate":
        this.#paused = false;
        // BullMQ then generates its ids from 1 again.
        for (const [id, label] of this.#labels) if (id !== label) this.#labels.delete(id);
        return queue.obliterate();
      case "retryJobs":
      case "promoteJobs":
        return this.#moveAll(step.do);
      case "drain":
        return queue.drain(step.delayed);
      case "clean":
        // Real time: a job of this very millisecond may not be older than a grace of 0.
        await sleep(2);
        return (await queue.clean(step.graceMs, 0, step.state)).map((id) => this.#label(id)).sort();
      case "schedule":
        return this.#schedule(step);
      case "unschedule":
        return this.#scheduled.removeJobScheduler(step.id);
    }
  }

  async #add(job: NewJob): Promise<ScriptedJob> {
    this.#expect(job);
    return this.#know(await this.#queue.add(job.name, job.data, job.opts));
  }

  #expect({ data, opts }: NewJob): void {
    if (opts.jobId !== undefined) this.#labels.set(opts.jobId, opts.jobId);
    if (opts.delay === LONG_MS && !opts.timestamp) this.#processor.parked.add(data.tag);
  }

  #know(job: ScriptedJob): ScriptedJob {
    const id = String(job.id);
    if (!this.#labels.has(id)) this.#labels.set(id, job.data.tag);
    return job;
  }

  #label(id: string | undefined): string {
    return this.#labels.get(String(id)) ?? `the unknown id ${id}`;
  }

  #hear(id: string | undefined, ...event: readonly unknown[]): void {
    this.#heard.push({ id: String(id), event: JSON.stringify(event) });
  }

  /** Most picks fall on a job that allows the act. */
  async #actOn(act: "retry" | "promote" | "remove", pick: number): Promise<unknown> {
    const all = await this.#jobs();
    const wanted = { retry: "failed", promote: "delayed", remove: undefined }[act];
    const fitting = all.filter(({ state }) => state === wanted);
    const choices = fitting.length > 0 && pick % 5 > 0 ? fitting : all;
    const job = choices[pick % choices.length]?.job;
    if (job === undefined) return "there is no job";
    // Difference: as in BullMQ 6, the job keeps its priority.
    const losesPriority = this.#version === 5 && job.priority > 0;
    if (act === "retry" && (isUnique(job) || losesPriority)) return "omitted";
    const outcome = await job[act]().then(
      () => "done",
      () => "refused",
    );
    return `${this.#label(job.id)}: ${outcome}`;
  }

  async #moveAll(act: "retryJobs" | "promoteJobs"): Promise<unknown> {
    const jobs = await this.#queue.getJobs([act === "retryJobs" ? "failed" : "delayed"]);
    // Difference: BullMQ drops their priorities.
    if (jobs.some(({ priority }) => priority > 0)) return "omitted";
    return act === "retryJobs" && jobs.some(isUnique) ? "omitted" : this.#queue[act]();
  }

  async #open(concurrency: number): Promise<void> {
    const { library, options } = this.#stage;
    // Which of two open workers takes a job is not determined, but a closed one takes none.
    const { closes } = this.#counts;
    const worker = new library.Worker<Script>(
      this.#queue.name,
      (job, token) => this.#processor.run(job, token, closes),
      { ...options, concurrency, ...(this.#limited && { limiter: LIMITER }) },
    );
    worker.on("active", (job) => this.#hear(job.id, "worker: active"));
    worker.on("progress", (job, progress) => this.#hear(job.id, "worker: progress", progress));
    worker.on("error", (error) => this.#hear("none", "worker: error", error.message));
    worker.on("completed", (job, value) => {
      this.#processor.counts.heard += 1;
      this.#counts.ended += 1;
      this.#hear(job.id, "worker: completed", value, job.attemptsMade);
    });
    worker.on("failed", (job, { name, message }) => {
      this.#processor.counts.heard += 1;
      const isLast = (job?.attemptsMade ?? 0) >= (job?.opts.attempts ?? 0);
      const isFinal = name === "UnrecoverableError" || message.endsWith("discarded");
      if (isLast || isFinal) this.#counts.ended += 1;
      this.#hear(job?.id, "worker: failed", name, message, job?.attemptsMade, job?.failedReason);
    });
    this.#workers.push(worker);
    await worker.waitUntilReady();
  }

  async #closeWorkers(): Promise<void> {
    this.#counts.closes += 1;
    await Promise.all(this.#workers.splice(0).map((worker) => worker.close()));
  }

  async #closeDuring(held: NewJob): Promise<unknown> {
    const hold = {
      started: Promise.withResolvers<void>(),
      released: Promise.withResolvers<void>(),
    };
    this.#processor.hold = hold;
    const job = await this.#add(held);
    await hold.started.promise;
    const state = await job.getState();
    const active = (await this.#queue.getActive()).map(({ id }) => this.#label(id));
    const removal = await job.remove().catch(() => "refused");
    const closed = this.#closeWorkers();
    const whileClosing = await job.getState();
    hold.released.resolve();
    await closed;
    return { state, active, removal, whileClosing, afterwards: await job.getState() };
  }

  async #schedule({ id, repeat, tag }: Step & { do: "schedule" }): Promise<void> {
    const known = await this.#scheduled.getJobScheduler(id);
    await this.#scheduled.upsertJobScheduler(id, repeat, { name: "tick", data: { tag } });
    if (!("every" in repeat) || known?.every === repeat.every) return;
    await until(async () => (this.#scheduledRuns.includes(`tick ${tag}`) ? undefined : "no tick"));
  }

  /** The jobs that exist, in the order in which the program has first added their ids. */
  async #jobs() {
    const found = await Promise.all(
      [...this.#labels.keys()].map(async (id) => {
        const job = await this.#queue.getJob(id);
        return job ? [{ job, state: await job.getState() }] : [];
      }),
    );
    return found.flat();
  }

  /** Why the queue will still change by itself, if it will. */
  async #unsettled(): Promise<string | undefined> {
    const { counts, parked } = this.#processor;
    const { begun } = counts;
    if (counts.heard < counts.reported) return "a job runs, or its event is missing";
    const works = this.#workers.length > 0 && !this.#paused;
    for (const { job, state } of works ? await this.#jobs() : []) {
      const rests = state === "delayed" && parked.has(job.data.tag);
      if (!rests && !hasEnded(state)) return `${job.data.tag} is ${state}`;
    }
    if (counts.begun !== begun) return "a job has begun";
    return this.#counts.byQueue < this.#counts.ended
      ? "an event of the queue is missing"
      : undefined;
  }

  async #observe(): Promise<Record<string, unknown>> {
    const queue = this.#queue;
    const runs = this.#processor.runs.splice(0);
    const tags = runs.map(({ tag }) => tag);
    // Difference: the jobs that come back at once go last, but in any order among themselves.
    const order = tags.map((tag, index) => (tags.indexOf(tag) === index ? tag : "again"));
    const seen: Record<string, unknown> = {
      order: this.#ordered ? order : undefined,
      paused: await queue.isPaused(),
      counts: countsAsIn6(await queue.getJobCounts()),
      count: await queue.count(),
      ticks: this.#scheduledRuns.splice(0),
      schedulers: (await this.#scheduled.getJobSchedulers())
        .map(({ key, name, every, pattern, tz, template }) =>
          JSON.stringify([key, name, every, pattern, tz, template?.data]),
        )
        .sort(),
    };
    const append = (key: string, value: unknown) => {
      seen[key] = [...((seen[key] as unknown[] | undefined) ?? []), value];
    };
    for (const { tag, saw } of runs) append(`runs of ${tag}`, saw);
    const heard = this.#heard.splice(0);
    // A job that comes back at once may start before its failure is announced.
    if (!this.#ordered || this.#rotating)
      heard.sort((one, other) => one.event.localeCompare(other.event));
    for (const { id, event } of heard) {
      append(`${event.startsWith('["queue') ? "queue" : "worker"} on ${this.#label(id)}`, event);
    }
    for (const state of STATES) {
      const jobs = await queue.getJobs([state]);
      const labels = jobs.map(({ id }) => this.#label(id));
      // Difference: lists may misplace waiting jobs that have a custom id or were retried.
      const isPlain = !jobs.some((job) => job.opts.jobId || job.attemptsMade);
      const isExact = hasEnded(state) ? !this.#rotating : isPlain;
      const hasOrder = this.#ordered && state !== "delayed" && isExact;
      seen[`list of ${state}`] = hasOrder ? labels : labels.sort();
    }
    for (const { job, state } of await this.#jobs()) {
      seen[`job ${this.#label(job.id)}`] = await this.#describe(job, state);
    }
    return seen;
  }

  async #describe(job: ScriptedJob, state: string): Promise<object> {
    const { name, data, attemptsMade, progress, returnvalue, failedReason } = job;
    const { attempts, backoff, priority, removeOnComplete, removeOnFail } = job.opts;
    const { timeout, timestamp } = job.opts as Options;
    return {
      state,
      name,
      data,
      attemptsMade,
      progress,
      returnvalue,
      failedReason,
      opts: { attempts, backoff, priority, removeOnComplete, removeOnFail, timeout },
      timestamp: timestamp && job.timestamp,
      deduplicationId: job.deduplicationId,
      processed: Boolean(job.processedOn),
      finished: Boolean(job.finishedOn),
      logs: data.reports && (await this.#queue.getJobLogs(String(job.id))),
    };
  }
}

function hasEnded(state: string): boolean {
  return state === "completed" || state === "failed";
}

/** Difference: the retry of such a job takes its deduplication id again. */
function isUnique({ opts }: ScriptedJob): boolean {
  const deduplication = opts.deduplication ?? opts.debounce;
  return deduplication !== undefined && deduplication.ttl === undefined;
}

/** Difference: as in BullMQ 6, the jobs of a paused queue count as waiting. */
function countsAsIn6({ paused = 0, waiting = 0, ...others }: Record<string, number>): object {
  return { ...others, waiting: waiting + paused };
}

/** Waits until `obstacle` names none. @throws Error with the last one, if that is a hang. */
async function until(obstacle: () => Promise<string | undefined>): Promise<void> {
  const limit = AbortSignal.timeout(PATIENCE_MS);
  for (let found = await obstacle(); found !== undefined; found = await obstacle()) {
    if (limit.aborted) throw new Error(`The queue does not settle: ${found}.`);
    await sleep(POLL_MS);
  }
}
