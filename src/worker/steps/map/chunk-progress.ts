/**
 * Remembers which inputs of a chunk have finished, and when the others run again.
 *
 * All of it is one record, which is written every {@link PERIOD_MS} and with the attempt's outcome.
 * So the next attempt continues where this one stopped, and fast inputs cost next to nothing. Items
 * that together exceed the payload limit are stored separately (`chunk-items.ts`). The record then
 * has only a number for each, which says whether it succeeded.
 */

import { mapConcurrent } from "../../../base/async/map-concurrent.ts";
import { encodeJson } from "../../../base/values/json.ts";
import { allowedBytes } from "../../../base/values/payload.ts";
import type { Outcome } from "../../../broker/moves/attempt-outcome.ts";
import type { Write } from "../../../store/part.ts";
import { AttemptStaleError } from "../../../task/failure.ts";
import { chunkKey, STORED } from "../../../task/steps/step-record.ts";
import type { AttemptSteps } from "../attempt-steps.ts";
import type { StepFields } from "../engine/journal.ts";
import { type ChunkItem, failureIn, itemWrite } from "./chunk-items.ts";

const PERIOD_MS = 250;
/** Largest record; it is written with the outcome, in one commit. */
const RECORD_BYTES_MAX = 1_100_000;
/** Upper estimate of what the record needs for an input, besides its result. */
const INPUT_BYTES = 64;

/** An outcome that leaves an input to a later attempt. */
export type Postponement = Outcome & { readonly kind: "retry" | "snoozed" };

/** How an input has ended in this attempt. The item of a finished one is its result or failure. */
export type InputEnd =
  | { readonly is: "finished"; readonly item: ChunkItem }
  | { readonly is: "postponed"; readonly outcome: Postponement };

/** An input's item, a number if the item is stored separately, or `null` if it has none yet. */
type InputResult = ChunkItem | (typeof STORED)[keyof typeof STORED] | null;

interface PostponedInput {
  /** How often it has failed. */
  readonly tries: number;
  /** When it runs next. */
  readonly until: number;
  /** 1: it waits for a slot at an agent, so it is due whenever the task resumes. */
  readonly calls?: number;
}

/** The `result` of the chunk's record. `items` and `later` are by the index of the input. */
interface ChunkRecord {
  readonly items: readonly InputResult[];
  /** Failures of the first input without a result; compat(data): older versions read only this. */
  readonly tries: number;
  readonly later?: Readonly<Record<string, PostponedInput>>;
}

/** The progress of a chunk in one attempt. Create it once the journal is loaded. */
export class ChunkProgress {
  readonly items: InputResult[];
  /** The indexes of the inputs that this attempt has started. */
  readonly started: number[] = [];
  /** Size as JSON of the items that are not stored separately, each with its comma. */
  #bytes = 0;
  readonly #postponed = new Map<number, PostponedInput>();
  readonly #host: AttemptSteps;
  /** The attempt's outcome carries the record, so it must not be written beside that. */
  #isInOutcome = false;
  #savedAt: number;

  constructor(host: AttemptSteps, count: number) {
    const record = host.journal.get(chunkKey(host.spec))?.record;
    const saved = record?.result as ChunkRecord | undefined;
    const isAfterRetry = record?.generation !== host.journal.generation;
    this.#host = host;
    this.#savedAt = host.runtime.clock.monotonic();
    this.items = Array.from({ length: count }, (_, index) => {
      const item = saved?.items[index] ?? null;
      // After a manual retry, the failed inputs run again.
      return isAfterRetry && hasFailed(item) ? null : item;
    });
    for (const item of this.items) this.#bytes += bytesOf(item);
    if (isAfterRetry || !saved) return;
    if (saved.tries > 0)
      this.#postponed.set(this.items.indexOf(null), { tries: saved.tries, until: 0 });
    for (const [index, input] of Object.entries(saved.later ?? {})) {
      // A manual retry ends the inputs' backoffs by setting `until` in the record.
      const isDue = record.until !== undefined && input.tries > 0;
      this.#postponed.set(Number(index), isDue ? { ...input, until: 0 } : input);
    }
  }

  get isComplete(): boolean {
    return !this.items.includes(null);
  }

  get hasFailedItems(): boolean {
    return this.items.some(hasFailed);
  }

  get hasSeparateItems(): boolean {
    return this.items.some((item) => typeof item === "number");
  }

  /** Whether the items in memory are too large for the task's result, or for the record. */
  get isFull(): boolean {
    return this.#bytes >= allowedBytes(this.#host.resultBytesMax) || !this.#fitsRecord;
  }

  get isSaveDue(): boolean {
    return this.#host.runtime.clock.monotonic() >= this.#savedAt + PERIOD_MS;
  }

  /** Whether an input has no result and may run now. */
  isDue(index: number): boolean {
    const { until = 0, calls } = this.#postponed.get(index) ?? {};
    const waitsForAgent = calls === 1;
    return !this.items[index] && (waitsForAgent || until <= this.#host.runtime.clock.now());
  }

  triesOf(index: number): number {
    return this.#postponed.get(index)?.tries ?? 0;
  }

  note(index: number, end: InputEnd): void {
    if (end.is === "finished") {
      this.items[index] = end.item;
      this.#bytes += bytesOf(end.item);
      this.#postponed.delete(index);
      return;
    }
    const { outcome } = end;
    const tries = this.triesOf(index) + (outcome.kind === "retry" ? 1 : 0);
    const input = { tries, until: this.#host.runtime.clock.now() + outcome.delayMs };
    const waitsForAgent = outcome.kind === "snoozed" && outcome.calls;
    this.#postponed.set(index, waitsForAgent ? { ...input, calls: 1 } : input);
  }

  /** The next record refers to the items that this stores. */
  async storeItemsSeparately(): Promise<void> {
    await mapConcurrent([...this.items.entries()], async ([index, item]) => {
      if (item === null || typeof item === "number") return;
      const write = itemWrite(this.#host.attempt.id, index, item);
      await this.#host.commits.commit({ guards: [], writes: [write], witness: write.key });
      this.items[index] = failureIn(item) ? STORED.failed : STORED.succeeded;
      this.#bytes -= bytesOf(item);
    });
  }

  async save(): Promise<void> {
    if (this.#host.isClosed) throw new AttemptStaleError("The attempt at this chunk is over.");
    await this.#host.journal.write(chunkKey(this.#host.spec), this.#recordFields());
    this.#savedAt = this.#host.runtime.clock.monotonic();
  }

  /**
   * Completes the outcome of an attempt that leaves inputs unfinished, with the delay until the
   * next is due. A retry carries the record too, and {@link writes} is empty from then on.
   */
  endWith(outcome: Postponement = { kind: "snoozed", delayMs: 0 }): Postponement {
    const unfinished = [...this.items.keys()].filter((index) => !this.items[index]);
    const dueAt = Math.min(...unfinished.map((index) => this.#postponed.get(index)?.until ?? 0));
    const delayMs = this.isComplete ? 0 : Math.max(0, dueAt - this.#host.runtime.clock.now());
    if (outcome.kind !== "retry") return { ...outcome, delayMs };
    const [step] = this.writes();
    if (!step) return { ...outcome, delayMs };
    this.#isInOutcome = true;
    return { ...outcome, delayMs, step };
  }

  /** The write that records the progress; none while too many items are still being stored. */
  writes(): readonly Write[] {
    if (this.#isInOutcome || !this.#fitsRecord) return [];
    return [this.#host.journal.draft(chunkKey(this.#host.spec), this.#recordFields()).write];
  }

  #recordFields(): StepFields {
    const tries = this.triesOf(this.items.indexOf(null));
    const later = this.#postponed.size > 0 && { later: Object.fromEntries(this.#postponed) };
    const result: ChunkRecord = { items: [...this.items], tries, ...later };
    return { kind: "function", generation: this.#host.journal.generation, result };
  }

  get #fitsRecord(): boolean {
    return this.#bytes + this.items.length * INPUT_BYTES <= RECORD_BYTES_MAX;
  }
}

function hasFailed(item: InputResult): boolean {
  if (item === null) return false;
  return typeof item === "number" ? item === STORED.failed : failureIn(item) !== undefined;
}

function bytesOf(item: InputResult): number {
  return item === null || typeof item === "number" ? 0 : encodeJson(item).byteLength + 1;
}
