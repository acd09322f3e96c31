import { setTimeout as sleep } from "node:timers/promises";
import { createDeferred } from "../../../../src/base/async/deferred.ts";
import type * as Layer from "../../../../src/bullmq/index.ts";
import { type Act, LONG_MS, type Script, SHORT_MS } from "./programs.ts";

const MOVES: readonly Act[] = ["postpone", "park", "rateLimit"];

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
  /** Runs that have begun, and those of them for which a worker emits `completed` or `failed`. */
  readonly counts = { begun: 0, reported: 0 };
  /** A run with the act `hold` resolves `started`, and waits for `released`. */
  hold = { started: createDeferred<void>(), released: createDeferred<void>() };
  readonly #turns = new Map<string, number>();
  readonly #ordered: boolean;
  readonly #library: Library;
  readonly #queue: Layer.Queue<Script>;

  constructor(library: Library, queue: Layer.Queue<Script>, ordered: boolean) {
    this.#ordered = ordered;
    this.#library = library;
    this.#queue = queue;
  }

  async run(job: ScriptedJob, token: string | undefined, worker: number): Promise<unknown> {
    const { tag, acts, value, reports } = job.data;
    const turn = this.#turns.get(tag) ?? 0;
    const act = acts[turn] ?? "return";
    this.#turns.set(tag, turn + 1);
    this.counts.begun += 1;
    if (!MOVES.includes(act)) this.counts.reported += 1;
    if (act === "park" || (act === "throw" && backoffOf(job) === LONG_MS)) this.parked.add(tag);
    else this.parked.delete(tag);
    const { name, attemptsMade, data } = job;
    // Difference: after a manual retry, `attemptsStarted` omits earlier runs that moved the job.
    const moves = acts.slice(0, turn).filter((each) => MOVES.includes(each)).length;
    const attemptsStarted = moves > 0 && moves < turn ? null : job.attemptsStarted;
    this.runs.push({ tag, saw: { act, name, attemptsMade, attemptsStarted, data, worker } });
    if (reports) {
      await job.updateProgress(turn % 2 === 0 ? 10 + turn : { turn });
      await job.log(`turn ${turn}`);
    }
    // Real time. Difference: jobs that last under 50 ms are taken ahead, and may change places.
    if (this.#ordered) await sleep(55);
    switch (act) {
      case "throw":
        throw new Error(`${tag} failed in turn ${turn}`);
      case "giveUp":
        throw new this.#library.UnrecoverableError(`${tag} gave up`);
      case "postpone":
      case "park":
        await job.moveToDelayed(Date.now() + (act === "park" ? LONG_MS : SHORT_MS), token);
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
}

function backoffOf({ opts: { backoff } }: ScriptedJob): number | undefined {
  return typeof backoff === "object" ? backoff.delay : backoff;
}
