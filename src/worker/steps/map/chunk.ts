/**
 * Runs a chunk: one task that calls its handler for several inputs of a `ctx.map`, one after
 * another, as if each input had its own task. The outcome of one input is an "item", and the list
 * of items is the task's result.
 *
 * Progress is recorded as a whole every {@link PERIOD_MS}, and at the end of the attempt, whatever
 * ends it. So the next attempt continues where this one stopped, and fast inputs cost next to
 * nothing. Items that together exceed the payload limit are stored one by one (`chunk-items.ts`).
 * The record then has only a number for each, which says whether it succeeded.
 *
 * A failed input is retried by the task's policy, and a snoozed one runs when its time has come.
 * Both happen in a later attempt; meanwhile the other inputs continue. If an input fails for good,
 * the error is its item. When the workflow is retried manually, only failed inputs run again. If an
 * input's error pauses the task's limit, the other inputs wait for the end of that pause, too.
 *
 * Once the attempt is told to stop, no further input starts. If it has reached its time limit, the
 * remaining inputs run in another attempt. The interrupted input counts as too slow only if it was
 * the attempt's first, and so had the whole time for itself.
 *
 * `steps` is the attempt, and its `options.verdict` applies the retry policy to an error. An
 * input's handler may use steps too: `steps.workflow` has those of the current input. Rule 6 says
 * that they stop when the input ends; the rules are in `worker/steps/engine/README.md`.
 */

import { mapConcurrent } from "../../../base/async/map-concurrent.ts";
import { encodeJson } from "../../../base/values/json.ts";
import { allowedBytes } from "../../../base/values/payload.ts";
import type { Outcome } from "../../../broker/moves/attempt-outcome.ts";
import type { Write } from "../../../store/part.ts";
import { isAgain, isDirective } from "../../../task/define/outcome.ts";
import { AttemptStaleError } from "../../../task/failure.ts";
import { resultOf } from "../../../task/read/task-payloads.ts";
import { chunkKey, STORED, type StoredStep } from "../../../task/steps/step-record.ts";
import type { AttemptSteps as Steps } from "../attempt-steps.ts";
import type { StepFacts } from "../engine/journal.ts";
import { CANCELLED } from "../engine/loop.ts";
import { notInChunk } from "../engine/misuse.ts";
import type { Workflow } from "../engine/workflow.ts";
import { isExhausted } from "../interrupted.ts";
import { cancelTasks } from "../kinds/cancel-tasks.ts";
import { type ChunkItem, failureIn, itemWrite, STORED_SEPARATELY } from "./chunk-items.ts";
import { readOut } from "./map-results.ts";

const PERIOD_MS = 250;

/** Largest record; it is written with the outcome, in one commit. */
const RECORD_BYTES_MAX = 1_100_000;
/** Upper estimate of what the record needs for an input, besides its result. */
const INPUT_BYTES = 64;

/** An input's item, a number if the item is stored separately, or `null` if it has none yet. */
type InputResult = ChunkItem | (typeof STORED)[keyof typeof STORED] | null;

/** An input that has started and has no result yet. */
interface PendingInput {
  /** How often it has failed. */
  readonly tries: number;
  /** When it runs next. */
  readonly until: number;
  /** 1: it waits for a slot at an agent, so it is due whenever the task resumes. */
  readonly calls?: number;
}

/** The recorded progress of a chunk. */
interface ChunkRecord {
  /** By index of the input. */
  readonly items: readonly InputResult[];
  /** Failures of the first input without a result; compat(data): older versions read only this. */
  readonly tries: number;
  /** The inputs that wait for a retry or the end of a snooze, by index. */
  readonly later?: Readonly<Record<string, PendingInput>>;
}

/** Outcome of an attempt that leaves some inputs to the next one. */
type Pause = Outcome & { readonly kind: "retry" | "snoozed" };

/**
 * Runs the inputs that have no result yet, and returns the result of the task. If some inputs are
 * left for another attempt, this ends the attempt and never resolves.
 *
 * `run` calls the handler for one input; `prefix` keeps that input's steps apart from the others.
 * Through `steps.chunk`, the worker gets the progress to write with the attempt's outcome, and lets
 * `cut` replace that outcome if the attempt is ended from outside.
 */
export async function runChunk(
  steps: Steps,
  inputs: readonly unknown[],
  run: (input: unknown, prefix: string) => unknown,
): Promise<readonly InputResult[]> {
  const { journal, runtime } = steps;
  const { signal } = steps.run;
  await journal.load();
  const progress = new ChunkProgress(steps, inputs.length, journal.get(chunkKey(steps.spec)));
  let savedAt = runtime.clock.monotonic();
  let pause: Pause | undefined;
  let startedCount = 0;
  let current = 0;
  const cut = (outcome: Outcome) => {
    if (!isTimeLimit(outcome)) return outcome;
    // The handler has ignored its abort signal, and its result will be lost.
    if (startedCount === 1 && progress.isDue(current)) {
      const tries = progress.triesOf(current) + 1;
      const verdict = steps.options.verdict(signal.reason, tries, undefined);
      progress.note(current, endFor(verdict, signal.reason));
    }
    return startedCount === 0 ? outcome : progress.pause(cutOff(steps));
  };
  const leave = (outcome: Outcome) => {
    steps.chunk = { writes: () => progress.writes(), cut: (own) => own };
    steps.leave(outcome);
    return new Promise<never>(() => {});
  };
  steps.chunk = { writes: () => progress.writes(), cut };
  for (const [index, input] of inputs.entries()) {
    if (signal.aborted) break;
    if (!progress.isDue(index)) continue;
    if (steps.cancel) return leave(CANCELLED);
    startedCount += 1;
    current = index;
    // The handler may have steps itself, with the same names for each input.
    const ran = await runInput(steps, () => run(input, `${index}.`));
    if (steps.streams) await steps.streams.end("instead" in ran ? "failed" : "succeeded");
    const scope = steps.endCall();
    const isLimitPaused = "instead" in ran && (await steps.policy.pausesLimit(ran.instead));
    const end =
      "instead" in ran ? await applyRetryPolicy(steps, ran.instead, progress.triesOf(index)) : ran;
    if (!end) return leave({ kind: "released" });
    // A later input was interrupted, so it runs again as if it had not started.
    if (signal.aborted && startedCount > 1 && !Array.isArray(end)) break;
    if ("kind" in end) pause = moreInformative(pause, end);
    else if ("instead" in ran) scope?.failedBy(ran.instead);
    progress.note(index, end);
    const openSteps = "kind" in end ? [] : runningIn(scope);
    const isFull = progress.isFull;
    if (isFull) await progress.storeItems();
    if (isFull || openSteps.length > 0 || runtime.clock.monotonic() >= savedAt + PERIOD_MS) {
      await progress.save();
      savedAt = runtime.clock.monotonic();
    }
    // The input has its result, so cancel the child tasks that it leaves running (rule 6).
    if (scope && openSteps.length > 0) await cancelTasks(scope, openSteps);
    if (isLimitPaused) break;
  }
  if (!progress.isWhole) {
    // An attempt that starts no input counts against the task, or this could go on forever.
    if (signal.aborted && startedCount === 0) throw signal.reason;
    return leave(progress.pause(signal.aborted ? cutOff(steps) : pause));
  }
  const isStored = progress.isFull || progress.items.some((item) => typeof item === "number");
  if (isStored) await progress.storeItems();
  steps.chunk = undefined;
  if (progress.items.some(hasFailed)) await progress.save();
  return isStored ? STORED_SEPARATELY : progress.items;
}

/** Runs one input. Returns its item, or as `instead` the error or directive (such as a snooze). */
async function runInput(
  steps: Steps,
  run: () => unknown,
): Promise<ChunkItem | { readonly instead: unknown }> {
  try {
    const returned = await run();
    if (steps.streams) await steps.streams.requireHandled();
    if (steps.workflow) await steps.workflow.returned(isDirective(returned));
    steps.workflow?.close(false);
    const end = await readOut(returned);
    if (isDirective(end)) return { instead: isAgain(end) ? notInChunk("again()") : end };
    const result = resultOf(steps.spec.name, end, steps.resultBytesMax, "chunk", "chunks");
    return result === undefined ? [] : [result];
  } catch (error) {
    return { instead: steps.workflow?.misuse ?? error };
  }
}

/** The keys of an input's steps whose tasks may still run. */
function runningIn(scope: Workflow | undefined): string[] {
  return scope ? [...scope.steps.keys()].filter((key) => scope.journal.mayRun(key)) : [];
}

/**
 * Applies the retry policy to what an input has thrown or returned in place of a result, after
 * `tries` earlier failures. Returns its final item, or a pause. Returns `undefined` if a stop
 * signal may have caused the error: the input then runs again as if it had not started.
 */
async function applyRetryPolicy(
  steps: Steps,
  end: unknown,
  tries: number,
): Promise<ChunkItem | Pause | undefined> {
  const verdict = steps.options.verdict(end, tries + 1, undefined);
  if (!isExhausted(verdict)) return endFor(verdict, end);
  const outcome = await steps.policy.unlessInterrupted(verdict);
  return outcome.kind === "released" ? undefined : endFor(outcome, end);
}

/** What an outcome means for one input. @throws `end` if it concerns the whole attempt. */
function endFor(outcome: Outcome, end: unknown): ChunkItem | Pause {
  if (outcome.kind === "failed") return { error: outcome.error };
  if (outcome.kind === "retry" || outcome.kind === "snoozed") return outcome;
  throw end;
}

/** Whether the attempt has exceeded its time limit, and the task not yet its total one. */
function isTimeLimit(outcome: Outcome): boolean {
  if (outcome.kind === "retry") return outcome.outcome === "timeout";
  return outcome.kind === "failed" && outcome.reason === "timeout";
}

/**
 * The outcome that continues at once in a new attempt, after this one has reached its time limit.
 *
 * @throws the abort reason if the attempt was stopped for another cause.
 */
function cutOff({ run: { signal }, options }: Steps): Pause {
  const outcome = options.verdict(signal.reason, 1, undefined);
  if (outcome.kind !== "retry" && outcome.kind !== "failed") throw signal.reason;
  return { kind: "retry", error: outcome.error, delayMs: 0, outcome: "timeout" };
}

/** Picks the pause that the task shows: a wait for an agent, else a failure, else any other. */
function moreInformative(one: Pause | undefined, other: Pause): Pause {
  const rank = (pause: Pause) => (pause.kind === "retry" ? 1 : pause.calls ? 2 : 0);
  return one && rank(one) >= rank(other) ? one : other;
}

/** Results and failures of the inputs of a chunk. */
class ChunkProgress {
  readonly items: InputResult[];
  /** Size as JSON of the items that are not stored separately, each with its comma. */
  #bytes = 0;
  readonly #pending = new Map<number, PendingInput>();
  readonly #steps: Steps;
  /** The record is part of the attempt's outcome already, so it must not be written again. */
  #isWritten = false;

  constructor(steps: Steps, count: number, stored: StoredStep | undefined) {
    this.#steps = steps;
    const { record } = stored ?? {};
    const before = record?.result as ChunkRecord | undefined;
    // A record of another generation is from before a manual retry, so its failures run again.
    const isOld = record?.generation !== steps.journal.generation;
    this.items = Array.from({ length: count }, (_, index) => {
      const item = before?.items[index] ?? null;
      return isOld && hasFailed(item) ? null : item;
    });
    for (const item of this.items) this.#bytes += bytesOf(item);
    if (isOld || !before) return;
    if (before.tries > 0)
      this.#pending.set(this.#firstUnfinished, { tries: before.tries, until: 0 });
    for (const [index, later] of Object.entries(before.later ?? {})) {
      // A manual retry ends the inputs' backoffs by setting `until` in the record.
      const isDue = record.until !== undefined && later.tries > 0;
      this.#pending.set(Number(index), isDue ? { ...later, until: 0 } : later);
    }
  }

  /** Whether every input has a result. */
  get isWhole(): boolean {
    return this.#firstUnfinished < 0;
  }

  /** Whether the items in memory are too large for the task's result, or for the record. */
  get isFull(): boolean {
    return this.#bytes >= allowedBytes(this.#steps.resultBytesMax) || !this.#fitsRecord;
  }

  /** Stores the items in memory separately. The next record refers to them. */
  async storeItems(): Promise<void> {
    const steps = this.#steps;
    await mapConcurrent([...this.items.entries()], async ([index, item]) => {
      if (item === null || typeof item === "number") return;
      const write = itemWrite(steps.attempt.id, index, item);
      await steps.commits.commit({ guards: [], writes: [write], witness: write.key });
      this.items[index] = failureIn(item) ? STORED.failed : STORED.succeeded;
      this.#bytes -= bytesOf(item);
    });
  }

  async save(): Promise<void> {
    if (this.#steps.isClosed) throw new AttemptStaleError("The attempt at this chunk is over.");
    await this.#steps.journal.write(chunkKey(this.#steps.spec), this.#facts());
  }

  /** Whether an input has no result and may run now. */
  isDue(index: number): boolean {
    const { until = 0, calls } = this.#pending.get(index) ?? {};
    return !this.items[index] && (calls === 1 || until <= this.#now);
  }

  triesOf(index: number): number {
    return this.#pending.get(index)?.tries ?? 0;
  }

  /** Notes an input's item, or the pause (which has a `kind`) after which it runs again. */
  note(index: number, end: ChunkItem | Pause): void {
    if (!("kind" in end)) {
      this.items[index] = end;
      this.#bytes += bytesOf(end);
      this.#pending.delete(index);
      return;
    }
    const tries = this.triesOf(index) + (end.kind === "retry" ? 1 : 0);
    const calls = end.kind === "snoozed" && end.calls ? { calls: 1 } : undefined;
    this.#pending.set(index, { tries, until: this.#now + end.delayMs, ...calls });
  }

  /** Returns `pause` with the delay until the next input is due. A retry carries the record too. */
  pause(pause: Pause = { kind: "snoozed", delayMs: 0 }): Pause {
    const open = [...this.items.keys()].filter((index) => !this.items[index]);
    const times = open.map((index) => this.#pending.get(index)?.until ?? 0);
    const delayMs = open.length === 0 ? 0 : Math.max(0, Math.min(...times) - this.#now);
    if (pause.kind !== "retry") return { ...pause, delayMs };
    const [step] = this.writes();
    if (!step) return { ...pause, delayMs };
    this.#isWritten = true;
    return { ...pause, delayMs, step };
  }

  /** The fields of the record that stores the progress. */
  #facts(): StepFacts {
    const tries = this.triesOf(this.#firstUnfinished);
    const later = this.#pending.size > 0 && { later: Object.fromEntries(this.#pending) };
    const result: ChunkRecord = { items: [...this.items], tries, ...later };
    return { kind: "function", generation: this.#steps.journal.generation, result };
  }

  /** The write that records the progress; none while too many items are still being stored. */
  writes(): readonly Write[] {
    if (this.#isWritten || !this.#fitsRecord) return [];
    return [this.#steps.journal.draft(chunkKey(this.#steps.spec), this.#facts()).write];
  }

  get #fitsRecord(): boolean {
    return this.#bytes + this.items.length * INPUT_BYTES <= RECORD_BYTES_MAX;
  }

  get #firstUnfinished(): number {
    return this.items.indexOf(null);
  }

  get #now(): number {
    return this.#steps.runtime.clock.now();
  }
}

function hasFailed(item: InputResult): boolean {
  if (item === null) return false;
  return typeof item === "number" ? item === STORED.failed : failureIn(item) !== undefined;
}

function bytesOf(item: InputResult): number {
  return item === null || typeof item === "number" ? 0 : encodeJson(item).byteLength + 1;
}
