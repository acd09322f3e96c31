import { setTimeout as sleep } from "node:timers/promises";
import type * as Layer from "../../../../src/bullmq/index.ts";
import { type Act, LONG_MS, type Script, SHORT_MS } from "./programs.ts";

const MOVES: readonly Act[] = ["requeue", "postpone", "park", "moveToWait", "rateLimit"];
const RETRIED: readonly Act[] = ["throw", "throwOwnRateLimit"];
const PAUSES_MS = { requeue: 0, postpone: SHORT_MS, park: LONG_MS };

/** As the clients of many APIs have it. */
class RateLimitError extends Error {
  override name = "RateLimitError";
}

/** BullMQ or `etask/bullmq`. */
export type Library = typeof Layer;

/** A job of a random program. */
export type ScriptedJob = Layer.Job<Script>;

/** Runs the scripts of one program's jobs, and records what each run has seen. */
export class Processor {
  /** The runs since the last observation, in the order of their starts. */
  readonly runs: { readonly tag: string; readonly saw: object }[] = [];
  /** The tags of jobs whose last wait is a long one. */
  readonly parked = new Set<string>();
  /** Difference: ids of jobs that have one more `delayed` event on the layer, or one less. */
  readonly otherwiseDelayed = new Set<string | undefined>();
  /** Runs that have begun, those that end with `completed` or `failed`, and such events so far. */
  readonly counts = { begun: 0, reported: 0, heard: 0 };
  /** How often the last job with each id has run. */
  readonly runsById = new Map<string | undefined, number>();
  /** A run with the act `hold` resolves `started`, and waits for `released`. */
  hold = { started: Promise.withResolvers<void>(), released: Promise.withResolvers<void>() };
  readonly #turns = new Map<string, number>();
  readonly #library: Library;
  readonly #endsApart: boolean;
  readonly #queue: Layer.Queue<Script>;

  constructor(library: Library, queue: Layer.Queue<Script>, endsApart: boolean) {
    this.#endsApart = endsApart;
    this.#library = library;
    this.#queue = queue;
  }

  async run(job: ScriptedJob, token: string | undefined, worker: number): Promise<unknown> {
    const { tag, acts, value, reports, turns } = job.data;
    const turn = this.#turns.get(tag) ?? 0;
    const act = acts[turn] ?? "return";
    this.#turns.set(tag, turn + 1);
    this.runsById.set(job.id, turn + 1);
    const earlierEnds = this.counts.reported;
    this.counts.begun += 1;
    if (!MOVES.includes(act)) this.counts.reported += 1;
    const backsOffLong = RETRIED.includes(act) && backoffOf(job) === LONG_MS;
    if (act === "park" || backsOffLong) this.parked.add(tag);
    else this.parked.delete(tag);
    const { id, name, attemptsMade, data, opts } = job;
    const isOverdue = opts.timestamp !== undefined && opts.delay === LONG_MS;
    if (isOverdue || act === "rateLimit" || act === "moveToWait") this.otherwiseDelayed.add(id);
    // Difference: after a manual retry, `attemptsStarted` omits earlier runs that moved the job.
    const moves = acts.slice(0, turn).filter((each) => MOVES.includes(each)).length;
    const attemptsStarted = moves > 0 && moves < turn ? null : job.attemptsStarted;
    this.runs.push({ tag, saw: { act, name, attemptsMade, attemptsStarted, data, worker } });
    if (reports) {
      await job.updateProgress(turn % 2 === 0 ? 10 + turn : { turn });
      await job.log(`turn ${turn}`);
    }
    if (turns) await job.updateData({ ...data, turns: [...turns, turn] });
    if (this.#endsApart) await this.#outlast(earlierEnds);
    switch (act) {
      case "throw":
        throw new Error(`${tag} failed in turn ${turn}`);
      case "throwOwnRateLimit":
        throw new RateLimitError(`${tag} got a 429`);
      case "discard":
        job.discard();
        throw new Error(`${tag} was discarded`);
      case "giveUpByName":
        throw Object.assign(new Error(`${tag} gave up`), { name: "UnrecoverableError" });
      case "giveUp":
        throw new this.#library.UnrecoverableError(`${tag} gave up`);
      case "moveToWait":
        await job.moveToWait(token);
        throw new this.#library.WaitingError();
      case "requeue":
      case "postpone":
      case "park":
        await job.moveToDelayed(Date.now() + PAUSES_MS[act], token);
        throw new this.#library.DelayedError();
      case "rateLimit":
        await this.#queue.rateLimit(SHORT_MS);
        throw new this.#library.RateLimitError();
      case "hold":
        this.hold.started.resolve();
        await this.hold.released.promise;
        return value;
      case "return":
        return value;
    }
  }

  /** Real time. Difference: jobs that end in one millisecond or commit are listed in any order. */
  async #outlast(earlierEnds: number): Promise<void> {
    do await sleep(2);
    while (this.counts.heard < earlierEnds);
  }
}

function backoffOf({ opts: { backoff } }: ScriptedJob): number | undefined {
  return typeof backoff === "object" ? backoff.delay : backoff;
}
