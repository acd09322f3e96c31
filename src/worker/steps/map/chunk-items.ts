/**
 * Stores and reads the results of a chunk: a task that runs several inputs of a `ctx.map`.
 *
 * Usually the list of its items is the result of the chunk's task. If they together exceed the
 * payload limit, each is stored under a key of its own, and the result is `STORED_SEPARATELY`.
 */

import { RecordMalformedError } from "../../../base/errors.ts";
import { decodeJson } from "../../../base/values/json.ts";
import { untilAnswered } from "../../../coordination/until-answered.ts";
import { PageReader } from "../../../store/page-reader.ts";
import { put, type Write } from "../../../store/part.ts";
import type { TaskFailure } from "../../../task/failure.ts";
import { itemKey, itemsRange } from "../../../task/keys/step-keys.ts";
import type { CopiedResult } from "../../../task/read/task-payloads.ts";
import { readOr, type StoredTask } from "../../../task/read/task-reader.ts";
import type { LostGetterList } from "../../../task/records/lost-getters.ts";
import { WITH_STEPS } from "../../../task/records/task-format.ts";
import type { StepsDeps } from "../engine/host.ts";

/** Most items read at once; each may be as large as a payload. */
const PAGE_ITEMS = 50;

/** The outcome of one input: `[value]`, `[]` if the handler returned nothing, or `{ error }`. */
export type ChunkItem =
  readonly [result?: unknown, getters?: LostGetterList] | { readonly error: TaskFailure };

/** The outcome of an input that has succeeded. */
export function itemOfResult({ result, getters }: Partial<CopiedResult>): ChunkItem {
  if (result === undefined) return [];
  return getters ? [result, getters] : [result];
}

/** The failure of an input of a chunk; `undefined` if it succeeded. */
export function failureIn(item: ChunkItem): TaskFailure | undefined {
  return "error" in item ? item.error : undefined;
}

const READER_TOO_OLD = {
  name: "Error",
  message: "The results of this chunk require a newer version of etask.",
} as const;

/**
 * The result of a chunk whose items are stored separately. compat(data): older versions read it as
 * a failure, so they never take it for the items.
 */
export const STORED_SEPARATELY: readonly [object] = [{ stored: 1, error: READER_TOO_OLD }];

/** The write that stores the item of one input separately. */
export function itemWrite(id: string, index: number, item: ChunkItem): Write {
  return put(itemKey(id, index), WITH_STEPS.encode({ item }));
}

/**
 * The items of a chunk that has succeeded with `result`. Retries while the store is unavailable.
 *
 * @throws RecordMalformedError (`RECORD_MALFORMED`) if one is missing or damaged.
 */
export async function* readItems(
  { store, runtime, giveUp }: StepsDeps,
  { id, spec }: StoredTask,
  result: readonly ChunkItem[],
): AsyncGenerator<ChunkItem, void> {
  if (!result[0] || !("stored" in result[0])) return yield* result;
  const reader = new PageReader(store);
  const { length } = spec.input as readonly unknown[];
  const { end } = itemsRange(id);
  for (let index = 0; index < length;) {
    const range = { start: itemKey(id, index), end };
    const limit = Math.min(length - index, PAGE_ITEMS);
    const { entries } = await untilAnswered(() => reader.range(range, { limit }), runtime, giveUp);
    if (entries.length === 0) throw missing(id, index);
    for (const entry of entries) {
      const item = entry.key === itemKey(id, index) ? readOr(entry, decodeItem) : undefined;
      if (!item) throw missing(id, index);
      yield item;
      index += 1;
    }
  }
}

function decodeItem(bytes: Uint8Array): ChunkItem | undefined {
  const { item } = Object(decodeJson(bytes));
  return typeof item === "object" ? item : undefined;
}

function missing(id: string, index: number): RecordMalformedError {
  return new RecordMalformedError(`The result of input ${index} of ${id} is missing or damaged.`);
}
