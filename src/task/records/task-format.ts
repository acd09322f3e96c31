/**
 * The format in which a task is stored: its keys, and the version of its records. It follows from
 * the task's features, so that only versions of etask that know them all handle the task
 * (`apart.ts`).
 */
import { LEVELS, type Level, neededLevel, type TaskNeeds } from "../apart.ts";
import { callKey } from "../keys/call-keys.ts";
import { deadlineKey, dueKey, expireKey } from "../keys/keyspace.ts";
import type { AgentChoice } from "../keys/names.ts";
import { type ReadyPosition, readyKeyIn, shardOf } from "../keys/ready-keys.ts";
import { type Counts, encodeRecord, type RecordEncoder, recordEncoder } from "./records.ts";

/** The same object for all tasks that the same versions can handle. */
export class TaskFormat {
  readonly #level: Level;
  /** Encodes the task's records, and those of its index entries. */
  readonly encode: RecordEncoder;
  /**
   * Encodes the permits that its state lists. A rescuer that could read them, but not the state,
   * would free them. All versions that know permits can read version 2.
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
   * The key under which it waits for an agent. A Beat deletes the entry of a task that it cannot
   * read, but leaves one with a marker. Every Beat that knows these entries can read version 2.
   */
  callKey(choice: AgentChoice, at: ReadyPosition, id: string): string {
    return callKey(choice, at, id, this.#level.version > 2 ? this.#level.marker : "");
  }

  /** The key by which the Beat checks it when the time has passed. */
  deadlineKey(at: number, id: string): string {
    return deadlineKey(at, this.#marked(id));
  }

  /** The key by which it is swept. */
  expireKey(expireAt: number, id: string): string {
    return expireKey(expireAt, this.#marked(id));
  }

  #marked(id: string): string {
    return `${this.#level.marker}${id}`;
  }
}

const FORMATS = LEVELS.map((level) => new TaskFormat(level));

/**
 * The format of a task; `counts` are those of its state, if it has one. `ended`: the format of the
 * entries that it has after its end, when all versions can read its state.
 */
export function formatOf(task: TaskNeeds, counts?: Partial<Counts>, ended?: boolean): TaskFormat {
  return FORMATS[neededLevel(task, counts, ended)] as TaskFormat;
}

/** The format of entries that only processes of this version should handle. */
export const NEWEST: TaskFormat = FORMATS.at(-1) as TaskFormat;

/** The format of step records and mail. */
export const WITH_STEPS: TaskFormat = formatOf({}, { steps: 1 });
