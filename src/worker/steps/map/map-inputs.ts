/**
 * The inputs of a step with many tasks (`ctx.map`). All of them are read and stored before the
 * first task starts, because a repeated query may return other rows.
 *
 * They are stored in pages, next to the other records of the task's steps. The part that writes the
 * last page also writes the number of tasks into the step's record, and this makes the inputs
 * final. If the process dies before that, the next attempt deletes the stored pages and reads the
 * source again; afterwards, the source is never read again. A task that has started has its input
 * in its own spec, so a page is deleted in the part that records that all of its inputs have tasks.
 *
 * Inputs that fit one part are written with that record and need not be read back.
 */
import { RecordMalformedError } from "../../../base/errors.ts";
import { decodeJson } from "../../../base/values/json.ts";
import { deleteRange } from "../../../store/delete-range.ts";
import { PageReader } from "../../../store/page-reader.ts";
import { del, put } from "../../../store/part.ts";
import { attemptHolds } from "../../../task/attempts/attempt.ts";
import { StepMisusedError } from "../../../task/define/steps.ts";
import type { TakenInput } from "../../../task/define/taken-input.ts";
import { indexInKey, inputsKey, inputsRange } from "../../../task/keys/step-keys.ts";
import { readOr } from "../../../task/read/task-reader.ts";
import { WITH_STEPS } from "../../../task/records/task-format.ts";
import type { StepFacts } from "../engine/journal.ts";
import type { Engine, Step } from "../engine/step.ts";

const HEAD = WITH_STEPS.encode({ inputs: [] }).toString().slice(0, -2);

/** Most tasks of one step. */
export const MANY_MAX = 10_000;

/** Most bytes of all inputs of one step, as JSON. */
const INPUTS_BYTES_MAX = 64 * 1_048_576;

const PAGE_BYTES = 150_000;
/** Most bytes of inputs in one part, beside the record; a larger input goes alone. */
const TOGETHER_BYTES = 600_000;
/** Most pages in memory; the part that deletes them must also fit a record. */
const PAGES_MAX = 20;

interface Page {
  readonly first: number;
  readonly inputs: TakenInput[];
}

/** Stores and reads the inputs of one step. */
export class MapInputs {
  readonly #engine: Engine;
  readonly #step: Step;
  /** Pages in memory with inputs that have no task yet, in order. */
  #pages: Page[] = [];

  constructor(engine: Engine, step: Step) {
    this.#engine = engine;
    this.#step = step;
  }

  /**
   * Stores the inputs from index `first` on. Returns the total number, with those before `first`.
   * `factsOf` returns the step's record, without that number and then with it.
   *
   * @throws StepMisusedError (`STEP_MISUSED`) if they are too many, or too large together.
   */
  async store(
    inputs: Iterable<TakenInput> | AsyncIterable<TakenInput>,
    first: number,
    factsOf: (of?: number) => Partial<StepFacts>,
  ): Promise<number> {
    const { host, journal } = this.#engine;
    const step = this.#step;
    if (journal.get(step.key)) await this.#clear();
    const pages: Page[] = [];
    const texts: string[][] = [];
    const pageWrites = () =>
      pages.map((page, at) =>
        put(inputsKey(host.attempt.id, step.key, page.first), encodeInputs(texts[at] ?? [])),
      );
    const size = { all: 0, together: 0, page: PAGE_BYTES };
    let of = first;
    let isWhole = true;
    for await (const input of inputs) {
      if (of === MANY_MAX) throw tooManyTasks(step.name);
      const text = JSON.stringify(input);
      const bytes = Buffer.byteLength(text) + 1;
      size.all += bytes;
      if (size.all > INPUTS_BYTES_MAX) throw tooLarge(step.name, of - first);
      if (size.together + bytes > TOGETHER_BYTES) {
        await step.save(factsOf(), pageWrites());
        pages.length = 0;
        texts.length = 0;
        Object.assign(size, { together: 0, page: PAGE_BYTES });
        isWhole = false;
      }
      if (size.page + bytes > PAGE_BYTES) {
        pages.push({ first: of, inputs: [] });
        texts.push([]);
        size.page = 0;
      }
      pages.at(-1)?.inputs.push(input);
      texts.at(-1)?.push(text);
      size.page += bytes;
      size.together += bytes;
      of += 1;
    }
    await step.save(factsOf(of), pageWrites());
    this.#pages = isWhole ? pages : [];
    return of;
  }

  /** Deletes the pages of an attempt that ended before all inputs were stored. */
  async #clear(): Promise<void> {
    const { host, journal } = this.#engine;
    const source = new PageReader(host.store);
    const range = inputsRange(host.attempt.id, this.#step.key);
    await journal.withRetry(() =>
      deleteRange(host.store, range, [attemptHolds(host.attempt)], source),
    );
  }

  /**
   * Returns up to `count` inputs from index `index` on; at least one.
   *
   * @throws RecordMalformedError (`RECORD_MALFORMED`) if they are missing or damaged.
   */
  async from(index: number, count: number): Promise<readonly TakenInput[]> {
    if (this.#pages.length === 0) await this.#read();
    const found: TakenInput[] = [];
    for (const { first, inputs } of this.#pages) {
      const at = index + found.length - first;
      if (found.length === count || at < 0) break;
      found.push(...inputs.slice(at, at + count - found.length));
    }
    if (found.length > 0) return found;
    throw new RecordMalformedError(
      `The inputs of the step ${this.#step.name} are missing or damaged, starting at input ` +
        `${index}.`,
    );
  }

  /** Whether the pages in memory hold no more inputs after the first `begun`. */
  isUsedUp(begun: number): boolean {
    return this.#pages.every((page) => endOf(page) <= begun);
  }

  /** Records that the first `begun` tasks have started, and deletes pages that are used up. */
  async begun(begun: number, facts: Partial<StepFacts>): Promise<void> {
    const { id } = this.#engine.host.attempt;
    const past = this.#pages.filter((page) => endOf(page) <= begun);
    const gone = past.map(({ first }) => del(inputsKey(id, this.#step.key, first)));
    await this.#step.save(facts, gone);
    this.#pages = this.#pages.slice(past.length);
  }

  async #read(): Promise<void> {
    const { host, journal } = this.#engine;
    const range = inputsRange(host.attempt.id, this.#step.key);
    const { entries } = await journal.withRetry(() =>
      host.store.range(range, { limit: PAGES_MAX }),
    );
    this.#pages = entries.map((entry) => ({
      first: indexInKey(entry.key),
      inputs: [...(readOr(entry, decodeInputs) ?? [])],
    }));
  }
}

function endOf({ first, inputs }: Page): number {
  return first + inputs.length;
}

/** The error for a step with more than {@link MANY_MAX} tasks. */
export function tooManyTasks(name: string): StepMisusedError {
  return new StepMisusedError(
    `The step ${name} has more than ${MANY_MAX} tasks. None were started. Use the chunk option ` +
      "to batch the inputs.",
  );
}

function tooLarge(name: string, count: number): StepMisusedError {
  return new StepMisusedError(
    `The inputs of the step ${name} exceeded ${INPUTS_BYTES_MAX} bytes of JSON after ${count} ` +
      "tasks. None were started. Pass references to large data, or split the inputs across " +
      "several steps.",
  );
}

/** Encodes a page of inputs, each of which is already JSON text. */
function encodeInputs(texts: readonly string[]): Buffer {
  return Buffer.from(`${HEAD}${texts.join(",")}]}`, "utf8");
}

/** @throws RecordMalformedError (`RECORD_MALFORMED`) when the bytes are not such a record. */
function decodeInputs(bytes: Uint8Array): readonly TakenInput[] {
  const { inputs } = Object(decodeJson(bytes));
  if (Array.isArray(inputs)) return inputs;
  throw new RecordMalformedError("The record is not a valid inputs record.");
}
