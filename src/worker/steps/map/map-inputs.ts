/**
 * Stores the inputs of a `ctx.map`, and reads them back as its child tasks start. All inputs are
 * read and stored before the first task starts, because a repeated query may return other rows.
 *
 * The inputs are stored in pages, next to the records of the workflow's steps. The commit that
 * writes the last page also writes the number of tasks into the map's record, and this makes the
 * inputs final. If the process dies before that, the next attempt deletes the stored pages and
 * reads the user's iterable again. Afterwards, the iterable is never read again.
 *
 * A task that has started holds its own input. So a page is deleted in the commit which records
 * that all of the page's inputs have tasks. Inputs that fit one commit stay in memory, and need not
 * be read back.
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

/** The text of an empty page without its closing `]}`, so that inputs can be appended as text. */
const PAGE_PREFIX = WITH_STEPS.encode({ inputs: [] }).toString().slice(0, -2);

/** Most tasks of one step. */
export const MANY_MAX = 10_000;

/** Most bytes of all inputs of one step, as JSON. */
const INPUTS_BYTES_MAX = 64 * 1_048_576;

/** The size at which a new page begins. */
const PAGE_BYTES = 150_000;
/** The most bytes of inputs in one commit, beside the record. A larger input goes alone. */
const COMMIT_BYTES_MAX = 600_000;
/**
 * The most pages that are read at once. One commit must be able to delete them and write a record.
 */
const PAGES_MAX = 20;

interface Page {
  /** The index of the page's first input. */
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
   * `recordFields` returns the fields of the map's record, which each commit writes too. Only for
   * the last commit is it given the total.
   *
   * @throws StepMisusedError (`STEP_MISUSED`) if the inputs are too many, or too large together.
   */
  async store(
    inputs: Iterable<TakenInput> | AsyncIterable<TakenInput>,
    first: number,
    recordFields: (total?: number) => Partial<StepFacts>,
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
    // The bytes so far: overall, in this commit, and in this page. The page starts out as full, so
    // that the first input opens a new one.
    const size = { all: 0, together: 0, page: PAGE_BYTES };
    let total = first;
    let fitsOneCommit = true;
    for await (const input of inputs) {
      if (total === MANY_MAX) throw tooManyTasks(step.name);
      const text = JSON.stringify(input);
      const bytes = Buffer.byteLength(text) + 1;
      size.all += bytes;
      if (size.all > INPUTS_BYTES_MAX) throw tooLarge(step.name, total - first);
      if (size.together + bytes > COMMIT_BYTES_MAX) {
        await step.save(recordFields(), pageWrites());
        pages.length = 0;
        texts.length = 0;
        Object.assign(size, { together: 0, page: PAGE_BYTES });
        fitsOneCommit = false;
      }
      if (size.page + bytes > PAGE_BYTES) {
        pages.push({ first: total, inputs: [] });
        texts.push([]);
        size.page = 0;
      }
      pages.at(-1)?.inputs.push(input);
      texts.at(-1)?.push(text);
      size.page += bytes;
      size.together += bytes;
      total += 1;
    }
    await step.save(recordFields(total), pageWrites());
    this.#pages = fitsOneCommit ? pages : [];
    return total;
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

  /** Whether the pages in memory have no input left once the first `begun` tasks have started. */
  isUsedUp(begun: number): boolean {
    return this.#pages.every((page) => endOf(page) <= begun);
  }

  /** Records that the first `begun` tasks have started, and deletes pages that are used up. */
  async begun(begun: number, facts: Partial<StepFacts>): Promise<void> {
    const { id } = this.#engine.host.attempt;
    const usedUp = this.#pages.filter((page) => endOf(page) <= begun);
    const deletes = usedUp.map(({ first }) => del(inputsKey(id, this.#step.key, first)));
    await this.#step.save(facts, deletes);
    this.#pages = this.#pages.slice(usedUp.length);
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
  return Buffer.from(`${PAGE_PREFIX}${texts.join(",")}]}`, "utf8");
}

/** @throws RecordMalformedError (`RECORD_MALFORMED`) when the bytes are not such a record. */
function decodeInputs(bytes: Uint8Array): readonly TakenInput[] {
  const { inputs } = Object(decodeJson(bytes));
  if (Array.isArray(inputs)) return inputs;
  throw new RecordMalformedError("The record is not a valid inputs record.");
}
