/**
 * Works out which tasks a call concerns, so that calls for the same task keep their order. A call
 * must wait for an earlier request (a call made inside a database transaction) if they have a
 * common subject: a task id, or a claim (the key of `unique`, `throttle` or `debounce`).
 *
 * One task may go by several subjects. Suppose that task `a` holds a `unique` key, and that a later
 * enqueue with this key has returned the id `b` and then joined `a`. Now `a`, `b` and the claim all
 * refer to one task. From a cancel of `b`, {@link SubjectSet.addAliases} gets to the other two.
 * The ids of the events that would reach a task count as its subjects too (`event-order.ts`).
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { fieldsIn } from "../../base/values/json.ts";
import { PAYLOAD_BYTES_MAX } from "../../base/values/payload.ts";
import type { NewValue, RequestFilter } from "../../store/inbox.ts";
import { pagesOf } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { claimOf } from "../../task/define/claim.ts";
import { claimKey, parseClaimKey } from "../../task/keys/claim-keys.ts";
import { cleanupRange } from "../../task/keys/cleanup-keys.ts";
import { keyDigest, keyText } from "../../task/keys/key-text.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { isId } from "../../task/keys/names.ts";
import { joinedKey } from "../../task/keys/request-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeSpec } from "../../task/records/decode.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { eventIdsOf } from "./event-request.ts";
import { type RequestRecord, readRequest, uncheckedRequestIn } from "./request-record.ts";

/** The task ids and claims that a call concerns. */
export interface Subjects {
  readonly ids: readonly string[];
  readonly claims: readonly string[];
  /** Those of `ids` whose existing tasks the call may change, as a signal or a cancel does. */
  readonly changed: readonly string[];
  /** The ids of the events that would reach the task which a request creates. */
  readonly events?: readonly string[];
}

/** The subjects of a signal, a cancel or another change. */
export function subjectsOfChange(id: string): Subjects {
  return { ids: [id], claims: [], changed: [id] };
}

/**
 * The subjects of enqueues. A generated id is left out, because no request can know it yet. A spec
 * has a `sequence` only if its caller chose the id.
 */
export function subjectsOfSpecs(specs: readonly SpecRecord[]): Subjects {
  const ids = specs.flatMap(({ id, sequence }) => (sequence === undefined ? [] : id));
  return { ids, claims: specs.flatMap((spec) => claimOf(spec) ?? []), changed: [] };
}

/** The subjects of a request that has passed its checks. */
export function subjectsOfRecord({ op, id, task }: RequestRecord): Subjects {
  const claims = task?.claim ? [claimKey(task.claim.kind, task.name, task.claim.key)] : [];
  return { ids: [id], claims, changed: op === "enqueue" ? [] : [id] };
}

/** The subjects of a stored request; only its id if the request is invalid. */
export function subjectsOfRequest(entry: NewValue): Subjects {
  try {
    const record = readRequest(entry, PAYLOAD_BYTES_MAX);
    const { task } = record;
    const events = task ? eventIdsOf(task.name, task.options.settings.tags) : [];
    return { ...subjectsOfRecord(record), events };
  } catch {
    const { id } = uncheckedRequestIn(entry.value);
    return { ids: isId(id) ? [id] : [], claims: [], changed: [] };
  }
}

/** A growing set of subjects. */
export class SubjectSet {
  readonly #ids = new Set<string>();
  readonly #claims = new Set<string>();
  readonly #changed = new Set<string>();

  get size(): number {
    return this.#ids.size + this.#claims.size + this.#changed.size;
  }

  add({ ids = [], claims = [], changed = [], events = [] }: Partial<Subjects>): void {
    for (const id of [...ids, ...events]) this.#ids.add(id);
    for (const claim of claims) this.#claims.add(claim);
    for (const id of changed) this.#changed.add(id);
  }

  overlaps({ ids, claims }: Subjects): boolean {
    return ids.some((id) => this.#ids.has(id)) || claims.some((key) => this.#claims.has(key));
  }

  /** Adds the other subjects of the same tasks. */
  async addAliases(store: Store): Promise<void> {
    const addTaskNamedAt = async (key: string) => {
      const { id } = fieldsIn((await store.get(key))?.value);
      if (isId(id)) this.add(subjectsOfChange(id));
    };
    // From a claim or a joined id (`b` above) to its task (`a`).
    await mapConcurrent([...this.#claims, ...[...this.#changed].map(joinedKey)], addTaskNamedAt);
    // From a task to its claim, to all ids that have joined it, and to its events.
    await mapConcurrent([...this.#changed], async (id) => {
      const [entry, joined] = await Promise.all([
        store.get(taskKey(id, "spec")),
        joinedIds(store, id),
      ]);
      const spec = entry && readOr(entry, decodeSpec);
      const claim = spec && claimOf(spec);
      const events = eventIdsOf(spec?.name, spec?.tags);
      this.add({ ids: joined, claims: claim ? [claim] : [], events });
    });
  }

  /** A filter for the inbox that finds all requests with these subjects, and perhaps others. */
  static filterOf(sets: readonly SubjectSet[]): RequestFilter {
    const ids = sets.flatMap((set) => [...set.#ids]);
    const claims = sets.flatMap((set) => [...set.#claims].flatMap((it) => parseClaimKey(it) ?? []));
    // A claim has its key in the stored form, which may be escaped or shortened, while a request
    // from SQL has the original text. So all forms are searched.
    const texts = claims.flatMap(({ key }) => [key, keyText(key), keyDigest(key) ?? key]);
    return { ids, names: [...new Set(claims.map(({ name }) => name))], texts: [...new Set(texts)] };
  }
}

/**
 * The ids of the enqueues that have joined a task. Each has a key `joined/{id}`, which is listed in
 * the task's cleanup entries so that it is deleted with the task.
 */
async function joinedIds(store: Store, id: string): Promise<string[]> {
  const prefix = joinedKey("");
  const ids: string[] = [];
  for await (const { entries } of pagesOf(store, cleanupRange(id))) {
    const keys = entries.flatMap(({ value }) => fieldsIn(value).keys ?? []) as string[];
    for (const key of keys) if (key.startsWith(prefix)) ids.push(key.slice(prefix.length));
  }
  return ids;
}
