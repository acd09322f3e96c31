/**
 * Workers publish the options of each task type, for producers that enqueue it by name. A type that
 * has only ever had the defaults has no record, unless the store takes requests from SQL.
 */
import type { Clock } from "../../base/time/clock.ts";
import type { Store } from "../../store/store.ts";
import type { TaskOptions } from "../define/enqueue-options.ts";
import { CLAIM_KINDS } from "../keys/claim-keys.ts";
import { definitionKey } from "../keys/definition-keys.ts";
import { DEFAULT_PRIORITY, DEFAULT_QUEUE } from "../keys/names.ts";
import { readOr } from "../read/task-reader.ts";
import { COMMON, type Decoder, decoder } from "../records/record-members.ts";

/** The options of a claim as they were written, without a `key` that is a function. */
type ClaimSettings = Readonly<Record<string, unknown>>;

/** The parts of a definition that a call by name would miss. Defaults are left out. */
export interface DefinitionFacts {
  readonly queue?: string;
  readonly priority?: number;
  readonly unique?: ClaimSettings;
  readonly throttle?: ClaimSettings;
  readonly debounce?: ClaimSettings;
  /** 1 if the definition has tags. */
  readonly tags?: number;
  /** 1 if the app of its workers encodes payloads. */
  readonly codec?: number;
  /** 1 if the definition has a hook. */
  readonly onFailed?: number;
}

/** `definition/{name}` */
export interface PublishedDefinition extends DefinitionFacts {
  /** The digest of the facts, those that it has replaced, and when it was stored. */
  readonly hash: string;
  readonly superseded: readonly string[];
  readonly at: number;
  /** 1 once a worker has run with it, if it has replaced another. */
  readonly ran?: number;
}

/** Reads a {@link PublishedDefinition}. */
export const decodePublished: Decoder<PublishedDefinition> = decoder(COMMON, {
  queue: "queue?",
  priority: "priority?",
  tags: "number?",
  codec: "number?",
  onFailed: "number?",
  hash: "text",
  superseded: "texts",
  at: "number",
  ran: "number?",
});

/** The facts of a definition in an app that `encodes` or not. */
export function factsOf(task: TaskOptions, encodes: boolean): DefinitionFacts {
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

type Found = PublishedDefinition | undefined;

/** Returns the record of a type. */
export type FindPublished = (name: string) => Promise<Found>;

/** Reads each type once, on first use. Make one for each batch of tasks, after finding them. */
export function publishedOnce(store: Store): FindPublished {
  const reads = new Map<string, Promise<Found>>();
  return (name) => {
    const read = reads.get(name) ?? readPublished(store, name);
    reads.set(name, read);
    return read;
  };
}

/** How long a record, or its absence, is remembered. */
const KEPT_MS = 1_000;
const NAMES_MAX = 1_000;

/** Reads published definitions, each at most once a second. */
export class PublishedDefinitions {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #cache = new Map<string, { at: number; read: Promise<Found> }>();

  constructor(store: Store, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
  }

  /** @throws StoreError; the next call then reads again. */
  find(name: string): Promise<Found> {
    const at = this.#clock.now();
    const cached = this.#cache.get(name);
    if (cached && Math.abs(at - cached.at) < KEPT_MS) return cached.read;
    if (this.#cache.size >= NAMES_MAX) this.#cache.clear();
    const read = readPublished(this.#store, name);
    read.catch(() => this.#cache.delete(name));
    this.#cache.set(name, { at, read });
    return read;
  }
}
