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
import { stringifyStored } from "../../../base/non-finite.ts";
import { decodeJson } from "../../../base/values/json.ts";
import { deleteRange } from "../../../store/delete-range.ts";
import { PageReader } from "../../../store/page-reader.ts";
import { del, put } from "../../../store/part.ts";
import { attemptHolds } from "../../../task/attempts/attempt.ts";
import { StepMisusedError } from "../../../task/define/steps.ts";
import type { TakenInput } from "../../../task/define/taken-input.ts";
import { indexInKey, inputsKey, mapInputsRange } from "../../../task/keys/step-keys.ts";
import { readOr } from "../../../task/read/task-reader.ts";
import { WITH_STEPS } from "../../../task/records/task-format.ts";
import type { StepFields } from "../engine/journal.ts";
import type { Step } from "../engine/step.ts";

/** The text of an empty page without its closing `]}`, so that inputs can be appended as text. */
const PAGE_PREFIX = WITH_STEPS.encode({ inputs: [] }).toString().slice(0, -2);

/** Most tasks of one step. */
export const MAP_TASKS_MAX = 10_000;

/** Most bytes of all inputs of one step, as JSON. */
const INPUTS_BYTES_MAX = 64 * 1_048_576;

/** The size at which a new page begins. */
const PAGE_BYTES = 150_000;
/** The most bytes of inputs in one commit, beside the record. A larger input goes alone. */
const COMMIT_BYTES_MAX = 600_000;
/** The most pages that are read at once. One commit must be able to delete them. */
const PAGES_MAX = 20;

interface Page {
  /** The index of the page's first input. */
  readonly first: number;
  readonly inputs: TakenInput[];
}

const endOf = ({ first, inputs }: Page) => first + inputs.length;

/** Stores and reads the inputs of one step. */
export class MapInputs {
  readonly #step: Step;
  /** Pages in memory with inputs that have no task yet, in order. */
  #pages: Page[] = [];

  constructor(step: Step) {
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
    recordFields: (total?: number) => Partial<StepFields>,
  ): Promise<number> {
    const step = this.#step;
    if (step.engine.journal.get(step.key)) await this.#clear();
    // The pages of the next commit, with each input as JSON.
    let pages: (Page & { readonly texts: string[] })[] = [];
    const pageWrite = ({ first, texts }: (typeof pages)[number]) =>
      put(this.#keyOfPage(first), Buffer.from(`${PAGE_PREFIX}${texts.join(",")}]}`, "utf8"));
    // The bytes so far: overall, in this commit, and in this page. The page starts out as full, so
    // that the first input opens a new one.
    const size = { all: 0, together: 0, page: PAGE_BYTES };
    let total = first;
    let fitsOneCommit = true;
    for await (const input of inputs) {
      if (total === MAP_TASKS_MAX) throw tooManyTasks(step.name);
      const text = stringifyStored(input);
      const bytes = Buffer.byteLength(text) + 1;
      size.all += bytes;
      if (size.all > INPUTS_BYTES_MAX) throw tooLarge(step.name, total - first);
      if (size.together + bytes > COMMIT_BYTES_MAX) {
        await step.save(recordFields(), pages.map(pageWrite));
        pages = [];
        Object.assign(size, { together: 0, page: PAGE_BYTES });
        fitsOneCommit = false;
      }
      if (size.page + bytes > PAGE_BYTES) {
        pages.push({ first: total, inputs: [], texts: [] });
        size.page = 0;
      }
      pages.at(-1)?.inputs.push(input);
      pages.at(-1)?.texts.push(text);
      size.page += bytes;
      size.together += bytes;
      total += 1;
    }
    await step.save(recordFields(total), pages.map(pageWrite));
    this.#pages = fitsOneCommit ? pages.map(({ texts: _texts, ...page }) => page) : [];
    return total;
  }

  /** Deletes the pages of an attempt that ended before all inputs were stored. */
  async #clear(): Promise<void> {
    const { host, journal } = this.#step.engine;
    const source = new PageReader(host.store);
    const range = mapInputsRange(host.attempt.id, this.#step.key);
    const deletePages = () => deleteRange(host.store, range, [attemptHolds(host.attempt)], source);
    await journal.withRetry(deletePages);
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

  /** Whether the pages in memory have no input left once this many tasks have started. */
  isUsedUp(startedCount: number): boolean {
    return this.#pages.every((page) => endOf(page) <= startedCount);
  }

  /** Records that this many tasks have started, and deletes the pages that are used up. */
  async recordStarted(startedCount: number, fields: Partial<StepFields>): Promise<void> {
    const usedUp = this.#pages.filter((page) => endOf(page) <= startedCount);
    const deletes = usedUp.map(({ first }) => del(this.#keyOfPage(first)));
    await this.#step.save(fields, deletes);
    this.#pages = this.#pages.slice(usedUp.length);
  }

  #keyOfPage(first: number): string {
    return inputsKey(this.#step.engine.host.attempt.id, this.#step.key, first);
  }

  async #read(): Promise<void> {
    const { host, journal } = this.#step.engine;
    const range = mapInputsRange(host.attempt.id, this.#step.key);
    const readPages = () => host.store.range(range, { limit: PAGES_MAX });
    const { entries } = await journal.withRetry(readPages);
    this.#pages = entries.map((entry) => ({
      first: indexInKey(entry.key),
      inputs: [...(readOr(entry, decodeInputs) ?? [])],
    }));
  }
}

/** The error for a step with more than {@link MAP_TASKS_MAX} tasks. */
export function tooManyTasks(name: string): StepMisusedError {
  return new StepMisusedError(
    `The step ${name} has more than ${MAP_TASKS_MAX} tasks. None were started. Use the chunk ` +
      "option to batch the inputs.",
  );
}

function tooLarge(name: string, count: number): StepMisusedError {
  return new StepMisusedError(
    `The inputs of the step ${name} exceeded ${INPUTS_BYTES_MAX} bytes of JSON after ${count} ` +
      "tasks. None were started. Pass references to large data, or split the inputs across " +
      "several steps.",
  );
}

function decodeInputs(bytes: Uint8Array): readonly TakenInput[] {
  const { inputs } = Object(decodeJson(bytes));
  if (Array.isArray(inputs)) return inputs;
  throw new RecordMalformedError("The record is not a valid inputs record.");
}
