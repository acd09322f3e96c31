/**
 * The subjects of a call are the task id and the claim (as for `unique`) that it uses. Calls for
 * the same task must keep their order, although one may name it by its id and another by its key.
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
import { type RequestRecord, readRequest, requestIn } from "./request-record.ts";

/** The ids and the keys of claims that something concerns. */
export interface Subjects {
  readonly ids: readonly string[];
  readonly claims: readonly string[];
  /** Those of `ids` whose tasks it may change. An enqueue changes none by its id. */
  readonly changed: readonly string[];
}

/** The subjects of a signal, a cancel or another change. */
export function subjectsOfChange(id: string): Subjects {
  return { ids: [id], claims: [], changed: [id] };
}

/** The subjects of enqueues. No request can know an id that was just generated. */
export function subjectsOfSpecs(specs: readonly SpecRecord[]): Subjects {
  const ids = specs.flatMap(({ id, sequence }) => (sequence === undefined ? [] : id));
  return { ids, claims: specs.flatMap((spec) => claimOf(spec) ?? []), changed: [] };
}

/** The subjects of a request that has passed its checks. */
export function subjectsOfValid({ op, id, task }: RequestRecord): Subjects {
  const claims = task?.claim ? [claimKey(task.claim.kind, task.name, task.claim.key)] : [];
  return { ids: [id], claims, changed: op === "enqueue" ? [] : [id] };
}

/** The subjects of a request; only its id if it will be refused. */
export function subjectsOfRequest(entry: NewValue): Subjects {
  try {
    return subjectsOfValid(readRequest(entry, PAYLOAD_BYTES_MAX));
  } catch {
    const { id } = requestIn(entry.value);
    return { ids: isId(id) ? [id] : [], claims: [], changed: [] };
  }
}

/** A growing set of subjects. */
export class SubjectSet {
  readonly #ids = new Set<string>();
  readonly #claims = new Set<string>();
  readonly #changed = new Set<string>();

  /** Grows when a subject is added. */
  get size(): number {
    return this.#ids.size + this.#claims.size + this.#changed.size;
  }

  add({ ids = [], claims = [], changed = [] }: Partial<Subjects>): void {
    for (const id of ids) this.#ids.add(id);
    for (const claim of claims) this.#claims.add(claim);
    for (const id of changed) this.#changed.add(id);
  }

  overlaps({ ids, claims }: Subjects): boolean {
    return ids.some((id) => this.#ids.has(id)) || claims.some((key) => this.#claims.has(key));
  }

  /** Adds the other names of these tasks: holders of claims, their claims, and joined ids. */
  async addAliases(store: Store): Promise<void> {
    const addNamed = async (key: string) => {
      const { id } = fieldsIn((await store.get(key))?.value);
      if (isId(id)) this.add(subjectsOfChange(id));
    };
    await mapConcurrent([...this.#claims, ...[...this.#changed].map(joinedKey)], addNamed);
    await mapConcurrent([...this.#changed], async (id) => {
      const [entry, joined] = await Promise.all([
        store.get(taskKey(id, "spec")),
        joinedIds(store, id),
      ]);
      const spec = entry && readOr(entry, decodeSpec);
      const claim = spec && claimOf(spec);
      this.add({ ids: joined, claims: claim ? [claim] : [] });
    });
  }

  /** Matches the requests with the subjects of these sets, and perhaps others. */
  static filterOf(sets: readonly SubjectSet[]): RequestFilter {
    const ids = sets.flatMap((set) => [...set.#ids]);
    const claims = sets.flatMap((set) => [...set.#claims].flatMap((it) => parseClaimKey(it) ?? []));
    // A request from SQL has its key as it was given, of which a long one is stored shortened.
    const texts = claims.flatMap(({ key }) => [key, keyText(key), keyDigest(key) ?? key]);
    return { ids, names: [...new Set(claims.map(({ name }) => name))], texts: [...new Set(texts)] };
  }
}

/** The ids of the requests that have joined a task. */
async function joinedIds(store: Store, id: string): Promise<string[]> {
  const prefix = joinedKey("");
  const ids: string[] = [];
  for await (const { entries } of pagesOf(store, cleanupRange(id))) {
    const keys = entries.flatMap(({ value }) => fieldsIn(value).keys ?? []) as string[];
    for (const key of keys) if (key.startsWith(prefix)) ids.push(key.slice(prefix.length));
  }
  return ids;
}
