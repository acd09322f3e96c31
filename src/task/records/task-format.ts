/**
 * Chooses the keys and the record version with which a task is stored. They depend on the task's
 * compatibility level (`compat-levels.ts`), so that only processes which know its features handle
 * it.
 */
import { LEVELS, type Level, neededLevel, type TaskNeeds } from "../compat-levels.ts";
import { callKey } from "../keys/call-keys.ts";
import { deadlineKey, dueKey, expireKey } from "../keys/keyspace.ts";
import type { AgentChoice } from "../keys/names.ts";
import { type ReadyPosition, readyKeyIn, shardOf } from "../keys/ready-keys.ts";
import { type Counts, encodeRecord, type RecordEncoder, recordEncoder } from "./records.ts";

/** The keys and encoders of one level. All tasks of that level share the object. */
export class TaskFormat {
  readonly #level: Level;
  /** Encodes the task's records, and those of its index entries. */
  readonly encode: RecordEncoder;
  /**
   * Encodes the permits that its state lists. A process that cleans up after a dead worker would
   * free a permit if it could read the permit but not the state. So above version 2, permits have
   * the version of the state. Up to version 2 that is unnecessary, because every process that knows
   * permits can read such a state.
   */
  readonly encodePermit: RecordEncoder;

  constructor(level: Level) {
    this.#level = level;
    this.encode = recordEncoder(level.version);
    this.encodePermit = level.version > 2 ? this.encode : encodeRecord;
  }

  /** The key under which it waits to be taken. */
  readyKey(id: string, at: ReadyPosition): string {
    return readyKeyIn(this.#level.shard + shardOf(id), at);
  }

  /** The key under which it waits for a time. */
  dueKey(dueAt: number, id: string): string {
    return dueKey(dueAt, this.#marked(id));
  }

  /**
   * The key under which it waits for an agent. A Beat deletes such an entry if it cannot read the
   * task, but leaves an entry with a marker alone. Version 2 needs no marker, because every Beat
   * that knows these entries can read it.
   */
  callKey(choice: AgentChoice, at: ReadyPosition, id: string): string {
    return callKey(choice, at, id, this.#level.version > 2 ? this.#level.marker : "");
  }

  /** The key by which the Beat checks it when the time has passed. */
  deadlineKey(at: number, id: string): string {
    return deadlineKey(at, this.#marked(id));
  }

  /** The key by which the Beat removes it after its retention. */
  expireKey(expireAt: number, id: string): string {
    return expireKey(expireAt, this.#marked(id));
  }

  #marked(id: string): string {
    return `${this.#level.marker}${id}`;
  }
}

const FORMATS = LEVELS.map((level) => new TaskFormat(level));

/**
 * The format of a task. `counts` are the counters of its state, if it has one. With `ended`, this
 * is the format of the entries that it has after its end, when all versions can read its state.
 */
export function formatOf(task: TaskNeeds, counts?: Partial<Counts>, ended?: boolean): TaskFormat {
  return FORMATS[neededLevel(task, counts, ended)] as TaskFormat;
}

/** The format of entries that only processes of this version should handle. */
export const NEWEST: TaskFormat = FORMATS.at(-1) as TaskFormat;

/** The format of the records of steps and signals. */
export const WITH_STEPS: TaskFormat = formatOf({}, { steps: 1 });
