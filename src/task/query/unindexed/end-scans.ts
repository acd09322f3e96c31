/**
 * Finds out how the tasks of a queue have ended, and reads few values for it.
 *
 * Only failures have an index by queue. But successes at the first attempt share their entries
 * under `expire/`, and each other end has an entry that names its task. So a task has succeeded if
 * it has a state, and no index names it. The state itself is read only where keys leave a doubt,
 * and then remembered until it changes.
 *
 * `expire/` and `due/` mix all queues. If that makes them much longer than the queue's own keys,
 * their scan is given up, and every state is in doubt.
 */
import { remember } from "../../../base/collections/remember.ts";
import { INSTANT_MS_MAX } from "../../../base/time/date.ts";
import { readBounded } from "../../../store/bounded-reads.ts";
import { PageReader } from "../../../store/page-reader.ts";
import { afterKey, countIn, inRange, type KeyRange, prefixRange } from "../../../store/range.ts";
import type { Entry, Revision, Store } from "../../../store/store.ts";
import { MARKERS } from "../../compat-levels.ts";
import { PREFIX } from "../../keys/families.ts";
import {
  dueRange,
  expireKey,
  expireRange,
  expireTime,
  failedKey,
  failedRange,
  idOfDueKey,
  idOfExpireKey,
  parseFailedKey,
  parseTaskKey,
  taskKey,
  tasksRange,
} from "../../keys/keyspace.ts";
import { readyRange } from "../../keys/ready-keys.ts";
import { currentRevision } from "../../read/current-revision.ts";
import { listInFlightIds } from "../../read/running-view.ts";
import { readOr } from "../../read/task-reader.ts";
import { decodeState } from "../../records/decode.ts";
import { isFinal } from "../../records/state.ts";
import { keyPages } from "../key-scans.ts";
import { type EndRevisions, isInScope, type QueueScope } from "../task-set.ts";

/** A scan of an index of all queues may read this many keys, and so many for each of the queue. */
const SHARED_KEYS_MIN = 1_000;
const SHARED_KEYS_FACTOR = 4;
/** A page of `expire/`. After each, the keys of other queues in its last minute are skipped. */
const EXPIRE_PAGE = { limit: 250, keysOnly: true };
/** Above this many dead letters, counts may show that they are all unsuccessful ends. */
const LETTERS_READ_MAX = 1_000;
const STATES_REMEMBERED_MAX = 100_000;
const READS_AT_ONCE = 64;

/** The end of a task, with the time and revision of its state. */
export interface ScannedEnd {
  readonly id: string;
  readonly ms: number;
  readonly revision: Revision;
}

/** How the unsuccessful tasks of a queue differ from its dead letters. */
export interface Corrections {
  /** Cancelled and expired tasks. */
  readonly added: readonly ScannedEnd[];
  /** The keys of the dead letters of tasks with a retention of 0, which are about to be removed. */
  readonly removed: ReadonlySet<string>;
}

/** A state that was read, which need not be read again while it has that revision. */
export interface KnownState extends ScannedEnd {
  readonly outcome: "open" | "succeeded" | "unsuccessful" | "removed";
}

interface StateKey {
  readonly id: string;
  readonly revision: Revision;
}

/** An entry of the queue under `expire/`, or a state that stands in for it. */
interface Expiring extends StateKey {
  readonly minuteMs?: number | undefined;
}

/** The scans of one queue. Each takes `ownKeys`, the result of {@link countOwnKeys}. */
export class EndScans {
  readonly #scope: QueueScope;
  readonly #known: Map<string, KnownState>;

  /** `known` has the states that earlier scans have read, by id. */
  constructor(scope: QueueScope, known: Map<string, KnownState>) {
    this.#scope = scope;
    this.#known = known;
  }

  /** How many keys the queue's tasks have. The store counts them. */
  countOwnKeys(): Promise<number> {
    return countIn(this.#scope.store, tasksRange(this.#scope.prefix));
  }

  /** The tasks that have succeeded, by id. It reads all keys of the queue. */
  async *successes(ownKeys: number): AsyncGenerator<EndRevisions[], void> {
    // A state that has not changed since then was in its index during all scans.
    const began = await currentRevision(this.#scope.store);
    const named = await this.#namedTasks(ownKeys);
    for await (const states of this.#states()) {
      const found: EndRevisions[] = [];
      const doubtful: EndRevisions[] = [];
      for (const state of states) {
        const verdict = state.revision > began ? "doubt" : named(state);
        if (verdict === "doubt") doubtful.push(state);
        else if (verdict === undefined) found.push(state);
      }
      const known = await this.#read(doubtful);
      yield found.concat(doubtful.filter((_, index) => known[index]?.outcome === "succeeded"));
    }
  }

  /** Finds the unsuccessful tasks that are no dead letters, and the reverse. */
  async corrections(ownKeys: number): Promise<Corrections> {
    const added: ScannedEnd[] = [];
    const removed = new Set<string>();
    if (await this.#hasOnlyLetters(ownKeys)) return { added, removed };
    const expiring = await this.#expiring(ownKeys);
    const letters = await this.#letters();
    for await (const page of expiring ? [expiring] : this.#states()) {
      const doubtful = page.filter((each) => !isKeptLetter(each, letters));
      for (const state of await this.#read(doubtful)) {
        if (state?.outcome === "unsuccessful" && !letters.has(state.id)) added.push(state);
        if (state?.outcome !== "removed" || !letters.has(state.id)) continue;
        removed.add(failedKey(this.#scope.queue, state.ms, state.id));
      }
    }
    return { added, removed };
  }

  /** A test of what the indexes say of a state: no success, a doubt, or nothing. */
  async #namedTasks(ownKeys: number): Promise<(state: StateKey) => "other" | "doubt" | undefined> {
    const scope = this.#scope;
    const expiring = await this.#expiring(ownKeys);
    const scheduled = expiring && (await this.#scheduled(ownKeys));
    if (!expiring || !scheduled) return () => "doubt";
    const letters = await this.#letters();
    const doubtful = new Set(await listInFlightIds(scope.store));
    for (const { id } of expiring) doubtful.add(id);
    // A ready key does not name its task, but is written together with the state.
    const readyAt = new Set<Revision>();
    for await (const entries of keyPages(scope, readyRange(scope.queue))) {
      for (const { modRevision } of entries) readyAt.add(modRevision);
    }
    return ({ id, revision }) => {
      if (letters.has(id) || scheduled.has(id)) return "other";
      return doubtful.has(id) || readyAt.has(revision) ? "doubt" : undefined;
    };
  }

  /** The keys of the states of top-level tasks. */
  async *#states(): AsyncGenerator<EndRevisions[], void> {
    let created = 0;
    for await (const entries of keyPages(this.#scope, tasksRange(this.#scope.prefix))) {
      const states: EndRevisions[] = [];
      for (const { key, modRevision, createRevision } of entries) {
        const { id, part } = parseTaskKey(key) ?? {};
        // The spec of a task comes just before its state.
        if (part === "spec") created = createRevision;
        if (part !== "state" || !isInScope(this.#scope, id)) continue;
        states.push({ id, revision: modRevision, started: createRevision, created });
      }
      yield states;
    }
  }

  /** The time of each dead letter, by id. */
  async #letters(): Promise<Map<string, number>> {
    const letters = new Map<string, number>();
    for await (const entries of keyPages(this.#scope, failedRange(this.#scope.queue))) {
      for (const { key } of entries) {
        const letter = parseFailedKey(key);
        if (letter) letters.set(letter.id, letter.at);
      }
    }
    return letters;
  }

  /** The ids under `due/`; `undefined` if the scan is given up. */
  async #scheduled(ownKeys: number): Promise<Set<string> | undefined> {
    const ids = new Set<string>();
    let keysLeft = sharedKeysMax(ownKeys);
    for await (const entries of keyPages(this.#scope, dueRange(INSTANT_MS_MAX))) {
      keysLeft -= entries.length;
      if (keysLeft < 0) return undefined;
      for (const { key } of entries) {
        const id = idOfDueKey(key);
        if (isInScope(this.#scope, id)) ids.add(id);
      }
    }
    return ids;
  }

  /** The queue's entries under `expire/`; `undefined` if the scan is given up. */
  async #expiring(ownKeys: number): Promise<Expiring[] | undefined> {
    const found: Expiring[] = [];
    const add = (entries: readonly Entry[]) => {
      for (const { key, modRevision: revision } of entries) {
        const id = idOfExpireKey(key);
        if (isInScope(this.#scope, id)) found.push({ id, revision, minuteMs: expireTime(key) });
      }
    };
    const isWhole = await this.#walkExpire(ownKeys, add, async (rest) => {
      for await (const entries of keyPages(this.#scope, rest)) add(entries);
    });
    return isWhole ? found : undefined;
  }

  /** Whether there are many dead letters, and no more entries of the queue under `expire/`. */
  async #hasOnlyLetters(ownKeys: number): Promise<boolean> {
    const { store, queue } = this.#scope;
    const letters = await countIn(store, failedRange(queue));
    if (letters <= LETTERS_READ_MAX) return false;
    let count = 0;
    const add = (entries: readonly Entry[]) => {
      count += entries.filter(({ key }) => isInScope(this.#scope, idOfExpireKey(key))).length;
    };
    const isWhole = await this.#walkExpire(ownKeys, add, async (rest) => {
      count += await countIn(store, rest);
    });
    return isWhole && count === letters;
  }

  /**
   * Passes pages of `expire/` to `onPage`, which together with the ranges for `onRest` have all
   * keys of the queue. Returns false if it has given up.
   */
  async #walkExpire(
    ownKeys: number,
    onPage: (entries: readonly Entry[]) => void,
    onRest: (rest: KeyRange) => Promise<void>,
  ): Promise<boolean> {
    const { store, prefix } = this.#scope;
    const reader = new PageReader(store);
    let { start, end } = prefixRange(PREFIX.expire);
    for (let keysLeft = sharedKeysMax(ownKeys); keysLeft > 0; keysLeft -= EXPIRE_PAGE.limit) {
      const { entries, more } = await reader.range({ start, end }, EXPIRE_PAGE);
      onPage(entries);
      const last = entries.at(-1)?.key ?? "";
      const minuteMs = expireTime(last);
      if (!more || minuteMs === undefined) return !more;
      for (const marker of ["", ...MARKERS]) {
        const own = prefixRange(expireKey(minuteMs, marker + prefix));
        if (own.end <= last) continue;
        await onRest(inRange(own, last) ? { start: afterKey(last), end: own.end } : own);
      }
      start = expireRange(minuteMs + 60_000).end;
    }
    return false;
  }

  /** Reads states, unless they are known at that revision. */
  #read(keys: readonly StateKey[]): Promise<(KnownState | undefined)[]> {
    const read = async ({ id, revision }: StateKey, store: Store) => {
      const known = this.#known.get(id);
      if (known?.revision === revision) return known;
      const entry = await store.get(taskKey(id, "state"));
      const state = entry && knownStateOf(id, entry);
      if (state) remember(this.#known, id, state, STATES_REMEMBERED_MAX);
      return state;
    };
    return readBounded(this.#scope.store, keys, read, READS_AT_ONCE);
  }
}

function sharedKeysMax(ownKeys: number): number {
  return SHARED_KEYS_MIN + SHARED_KEYS_FACTOR * ownKeys;
}

/** Whether the task is a dead letter whose retention lasts beyond the minute of its failure. */
function isKeptLetter({ id, minuteMs }: Expiring, letters: ReadonlyMap<string, number>): boolean {
  return (minuteMs ?? 0) > (letters.get(id) ?? Infinity);
}

function knownStateOf(id: string, entry: Entry): KnownState | undefined {
  const state = readOr(entry, decodeState);
  if (!state) return undefined;
  const end = { id, ms: state.at, revision: entry.modRevision };
  if (!isFinal(state.state)) return { ...end, outcome: "open" };
  if (state.expireAt === state.at) return { ...end, outcome: "removed" };
  return { ...end, outcome: state.state === "succeeded" ? "succeeded" : "unsuccessful" };
}
