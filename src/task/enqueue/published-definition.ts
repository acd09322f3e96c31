/**
 * Workers publish some options of each task type in the store, at `definition/{name}`. A producer
 * that enqueues the task by name, without its definition, takes the queue and priority from that
 * record, and finds out which other options its call lacks.
 *
 * A type that has only ever had the defaults has no record, unless the store accepts calls from
 * SQL.
 */
import { remember } from "../../base/collections/remember.ts";
import type { Clock } from "../../base/time/clock.ts";
import { marksOf } from "../../base/values/marks.ts";
import type { Store } from "../../store/store.ts";
import { collectingOf } from "../define/collecting.ts";
import type { TaskOptions } from "../define/enqueue-options.ts";
import { CLAIM_KINDS } from "../keys/claim-keys.ts";
import { definitionKey } from "../keys/definition-keys.ts";
import { DEFAULT_PRIORITY, DEFAULT_QUEUE } from "../keys/names.ts";
import { readOr } from "../read/task-reader.ts";
import { COMMON, type Decoder, decoder } from "../records/record-schema.ts";

/** The value of `unique`, `throttle` or `debounce`, without a `key` that is a function. */
type ClaimSettings = Readonly<Record<string, unknown>>;

/** The options of a definition that a call by name would miss. Defaults are left out. */
export interface PublishedOptions {
  readonly queue?: string;
  readonly priority?: number;
  readonly unique?: ClaimSettings;
  readonly throttle?: ClaimSettings;
  readonly debounce?: ClaimSettings;
  /** 1 if the definition has tags. */
  readonly tags?: number;
  /** 1 if the app of its workers encodes payloads. */
  readonly codec?: number;
  /** 1 if the definition has an `onFailed` function. */
  readonly onFailed?: number;
  /** 1 if its tasks are jobs of `etask/bullmq`. */
  readonly ownWorker?: number;
  /** 1 if its tasks are webhooks; see `records/third-party.ts`. */
  readonly thirdParty?: number;
  /** 1 if it collects items, so that a call needs its definition. */
  readonly collected?: number | undefined;
}

/** The record at `definition/{name}`. */
export interface PublishedDefinition extends PublishedOptions {
  /** The digest of the published options. */
  readonly hash: string;
  /** The digests of the definitions that this one has replaced. */
  readonly superseded: readonly string[];
  /** When the record was stored. */
  readonly at: number;
  /** 1 once a worker has run with this definition. Only set if it has replaced another one. */
  readonly ran?: number;
}

/** Reads a {@link PublishedDefinition}. */
export const decodePublished: Decoder<PublishedDefinition> = decoder(COMMON, {
  queue: "queue?",
  priority: "priority?",
  tags: "number?",
  codec: "number?",
  onFailed: "number?",
  ownWorker: "number?",
  thirdParty: "number?",
  collected: "number?",
  hash: "text",
  superseded: "texts",
  at: "number",
  ran: "number?",
});

/** The options to publish for a definition. `encodes`: its app has a codec. */
export function optionsToPublish(task: TaskOptions, encodes: boolean): PublishedOptions {
  const { queue = DEFAULT_QUEUE, priority = DEFAULT_PRIORITY, tags = [] } = task;
  const claims = CLAIM_KINDS.filter((kind) => task[kind]).map((kind) => {
    const { key, ...settings } = typeof task[kind] === "object" ? task[kind] : { key: task[kind] };
    return [kind, { ...(typeof key === "string" && { key }), ...settings }];
  });
  return {
    ...(queue !== DEFAULT_QUEUE && { queue }),
    ...(priority !== DEFAULT_PRIORITY && { priority }),
    ...Object.fromEntries(claims),
    ...((typeof tags === "function" || tags.length > 0) && { tags: 1 }),
    ...(encodes && { codec: 1 }),
    ...(task.onFailed && { onFailed: 1 }),
    ...(marksOf(task)?.ownWorker && { ownWorker: 1 }),
    ...(marksOf(task)?.thirdParty && { thirdParty: 1 }),
    ...(collectingOf(task) && { collected: 1 }),
  };
}

/** The record of a type; `undefined` if it has none, or a damaged one. */
export async function readPublished(
  store: Pick<Store, "get">,
  name: string,
): Promise<PublishedDefinition | undefined> {
  const entry = await store.get(definitionKey(name));
  return entry && readOr(entry, decodePublished);
}

type MaybePublished = PublishedDefinition | undefined;

/** Returns the record of a type. */
export type FindPublished = (name: string) => Promise<MaybePublished>;

/**
 * Returns a reader that reads each type's record once, on first use, and never again. Create one
 * for each batch of tasks, after reading the tasks, so that the records are at least as new.
 */
export function publishedOnce(store: Store): FindPublished {
  const reads = new Map<string, Promise<MaybePublished>>();
  return (name) => {
    const read = reads.get(name) ?? readPublished(store, name);
    reads.set(name, read);
    return read;
  };
}

/** How long a record, or its absence, is remembered. */
const CACHE_MS = 1_000;
const NAMES_MAX = 1_000;

interface CachedRead {
  readonly at: number;
  readonly read: Promise<MaybePublished>;
}

/** A cache of published definitions, which reads each at most once a second. */
export class PublishedDefinitions {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #cache = new Map<string, CachedRead>();
  /** Only finished reads, for callers that must not wait for another connection. */
  readonly #finished = new Map<string, CachedRead>();

  constructor(store: Store, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
  }

  /** The record of a type. @throws StoreError; the next call then reads again. */
  find(name: string): Promise<MaybePublished> {
    const at = this.#clock.now();
    const cached = recall(this.#cache, name, at);
    if (cached) return cached;
    const read = readPublished(this.#store, name);
    read.catch(() => this.#cache.delete(name));
    remember(this.#cache, name, { at, read }, NAMES_MAX);
    return read;
  }

  /** The same for a caller in a user's transaction, which reads through `transaction`. */
  async findIn(transaction: Pick<Store, "get">, name: string): Promise<MaybePublished> {
    const at = this.#clock.now();
    const cached = recall(this.#finished, name, at);
    if (cached) return cached;
    const published = await readPublished(transaction, name);
    remember(this.#finished, name, { at, read: Promise.resolve(published) }, NAMES_MAX);
    return published;
  }
}

function recall(cache: ReadonlyMap<string, CachedRead>, name: string, now: number) {
  const cached = cache.get(name);
  return cached && Math.abs(now - cached.at) < CACHE_MS ? cached.read : undefined;
}
