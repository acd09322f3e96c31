/**
 * Implements `app.types`, which pauses and resumes task types.
 *
 * All pauses are one record (`task/read/paused-types.ts`), which workers watch. A watch may lag, so
 * a pause also makes the store refuse the takes of workers that have not seen it. For that it uses
 * the guard that every take has already, on the settings of its queue:
 *
 * 1. It writes the record, at some revision.
 * 2. It reads the live workers. One that registers later reads the record before its first take.
 * 3. It writes that revision as `typesAt` into the settings of their queues. This voids the takes
 *    that were chosen before, and a worker takes from such a queue again only once it has seen the
 *    record of that revision (`worker/take/queue-settings.ts`).
 *
 * Nobody can list the queues of a worker with `queues: "*"`, or of `broker.dequeue`. So only their
 * takes have a further guard, on the record itself.
 *
 * If the caller dies after step 1, the pause holds as soon as the workers see it, and a repeat of
 * the call completes it. A resume needs only step 1.
 */

import { mapConcurrent } from "../base/async/map-concurrent.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import type { Clock } from "../base/time/clock.ts";
import { canRun } from "../base/values/canvas-names.ts";
import { requireKnownKeys, requireNoOptions } from "../base/values/options.ts";
import { AGAIN, untilHeld } from "../coordination/until-held.ts";
import { keyUnchanged, put } from "../store/part.ts";
import type { Revision, Store } from "../store/store.ts";
import { StoreBusyError } from "../store/store-errors.ts";
import { commitOnce } from "../task/changes/earlier-copy.ts";
import type { Registry } from "../task/define/registry.ts";
import { PAUSED_TYPES_KEY } from "../task/keys/keyspace.ts";
import { isQueue } from "../task/keys/names.ts";
import { type AtOption, storeAsOf } from "../task/read/as-of.ts";
import { readWorkers } from "../task/read/live-workers.ts";
import { type PausedTypes, readPausedTypes } from "../task/read/paused-types.ts";
import type { PauseRecord } from "../task/records/queue-record.ts";
import { encodeRecord } from "../task/records/records.ts";
import { whoAndWhy } from "./moves/cancel.ts";
import { readQueueSettings, settingsPart } from "./queues/queue-settings.ts";
import { type PauseView, pauseViewOf } from "./queues/queue-view.ts";
import {
  hasDeadlines,
  requireKnownType,
  requireNoOlderWorker,
  requireTypeName,
} from "./types/type-checks.ts";

/** Most types that are paused at once, because every worker gets all pauses at each change. */
const PAUSED_TYPES_MAX = 100;

/** The reason and the author of a task type's pause. */
export interface TypePauseOptions {
  /** Up to 500 characters. */
  readonly reason?: string | undefined;
  /** Up to 100 characters. */
  readonly by?: string | undefined;
}

/** A task type was paused or resumed. */
export interface TypeChange {
  readonly name: string;
  /** The change applies from this revision on; if nothing changed, it may be an earlier one. */
  readonly revision: Revision;
  /** False if the type was in this state already. */
  readonly changed: boolean;
}

/** A task type was paused. */
export interface TypePause extends TypeChange {
  /** Its tasks have `expiresIn` or `totalTimeout`, which keep counting during the pause. */
  readonly hasDeadlines: boolean;
}

/** A task type. */
export interface TypeView {
  readonly name: string;
  /** Live workers that have it. */
  readonly workers: number;
  /** Its pause, if it is paused. */
  readonly paused: PauseView | undefined;
}

/** Returns the next pause of a type, or `undefined` to end it. */
type PauseChange = (before: PausedTypes) => PauseRecord | undefined;

/** Lists, pauses and resumes task types. */
export class Types {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #registry: Registry;

  /** @internal Use `app.types`. */
  constructor(store: Store, clock: Clock, registry: Registry) {
    this.#store = store;
    this.#clock = clock;
    this.#registry = registry;
  }

  /** Lists the types that are paused, or that this app or a live worker has, by name. */
  async list(options: AtOption = {}): Promise<TypeView[]> {
    requireKnownKeys("list", options, ["at"]);
    const store = storeAsOf(this.#store, this.#clock, options.at);
    const [workers, { pauses }] = await Promise.all([readWorkers(store), readPausedTypes(store)]);
    const ofWorkers = workers.flatMap(({ kinds }) => kinds);
    const names = new Set([...pauses.keys(), ...this.#registry.names, ...ofWorkers]);
    return [...names].sort().map((name) => ({
      name,
      workers: workers.filter(({ kinds }) => canRun(kinds, name)).length,
      paused: pauseViewOf(pauses.get(name)),
    }));
  }

  /**
   * Stops workers from taking tasks of this type, in all queues: none is taken after the returned
   * revision. Running tasks go on, and tasks can still be enqueued. Pausing a paused type only
   * replaces the reason and the author, if any is given. At most 100 types are paused at once.
   *
   * @throws UnknownTaskError (`UNKNOWN_TASK`) if neither this app nor the store knows the type.
   * @throws SchemaVersionError (`SCHEMA_VERSION`) while a worker that ignores pauses has the type.
   */
  async pause(name: string, options: TypePauseOptions = {}): Promise<TypePause> {
    requireTypeName(name);
    requireKnownKeys("pause", options, ["reason", "by"]);
    const author = whoAndWhy(options);
    const store = this.#store;
    const workers = await readWorkers(store);
    const sources = { store, registry: this.#registry, workers };
    await requireKnownType(name, sources);
    requireNoOlderWorker(name, workers);
    const deadlines = await hasDeadlines(name, sources);
    const change = await this.#change(name, ({ pauses }) => {
      const before = pauses.get(name);
      if (!before && pauses.size >= PAUSED_TYPES_MAX) throw tooManyError(name);
      if (before && Object.keys(author).length === 0) return before;
      return { at: before?.at ?? this.#clock.now(), ...author };
    });
    const revision = await this.#voidEarlierTakes(name, change.revision);
    return { ...change, revision, hasDeadlines: deadlines };
  }

  /**
   * Lets workers take tasks of this type again.
   *
   * @throws UnknownTaskError (`UNKNOWN_TASK`) if neither this app nor the store knows the type.
   */
  async resume(name: string, ...extra: []): Promise<TypeChange> {
    requireTypeName(name);
    requireNoOptions("resume", extra);
    const change = await this.#change(name, () => undefined);
    if (change.changed) return change;
    const store = this.#store;
    const workers = await readWorkers(store);
    await requireKnownType(name, { store, registry: this.#registry, workers });
    return change;
  }

  /** Changes the pause of one type by compare-and-swap. */
  #change(name: string, change: PauseChange): Promise<TypeChange> {
    const attempt = async () => {
      const read = await readPausedTypes(this.#store);
      const next = change(read);
      if (JSON.stringify(next) === JSON.stringify(read.pauses.get(name))) {
        return { name, revision: read.revision, changed: false };
      }
      // JSON leaves out the pause that has ended.
      const types = { ...Object.fromEntries(read.pauses), [name]: next };
      const part = {
        guards: [keyUnchanged(PAUSED_TYPES_KEY, read.revision)],
        writes: [put(PAUSED_TYPES_KEY, encodeRecord({ types }))],
        witness: PAUSED_TYPES_KEY,
      };
      const revision = await commitOnce(this.#store, part, read.revision, "etask types list");
      return revision === undefined ? AGAIN : { name, revision, changed: true };
    };
    const busy = "The pauses of task types kept changing. Try again.";
    return untilHeld(attempt, () => new StoreBusyError(busy));
  }

  /** Steps 2 and 3. Returns the revision after which no task of the type is taken. */
  async #voidEarlierTakes(name: string, typesAt: Revision): Promise<Revision> {
    const workers = (await readWorkers(this.#store)).filter(({ kinds }) => canRun(kinds, name));
    const queues = new Set(workers.flatMap(({ queues }) => queues.filter(isQueue)));
    const revisions = await mapConcurrent([...queues], (queue) => this.#mark(queue, typesAt));
    return Math.max(typesAt, ...revisions);
  }

  /** Writes `typesAt` into a queue's settings. Returns a revision from which they have it. */
  #mark(queue: string, typesAt: Revision): Promise<Revision> {
    const attempt = async () => {
      const read = await readQueueSettings(this.#store, queue);
      if ((read.record.typesAt ?? 0) >= typesAt) return read.revision;
      const part = settingsPart(queue, read, { ...read.record, typesAt });
      const [result] = await this.#store.commit([part]);
      return result?.applied ? result.revision : AGAIN;
    };
    const busy = `The settings of queue ${queue} kept changing. Repeat the pause.`;
    return untilHeld(attempt, () => new StoreBusyError(busy));
  }
}

function tooManyError(name: string): InvalidOptionsError {
  return new InvalidOptionsError(
    `${name} was not paused: at most ${PAUSED_TYPES_MAX} task types can be paused at once. ` +
      "Resume one, or pause their queue: etask queues pause QUEUE",
  );
}
