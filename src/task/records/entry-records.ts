/** Records besides a task's spec and state: its history, and entries that name it. */

import { COMMIT_PARTS_MAX } from "../../store/limits.ts";
import type { TaskFailure } from "../failure.ts";
import type { AcceptanceRecord } from "./member-records.ts";
import {
  COMMON,
  type Decoder,
  decoder,
  type Guards,
  isListOf,
  isObject,
  isTexts,
  type Kinds,
  type RecordOf,
} from "./record-members.ts";

interface EntryKinds extends Kinds {
  readonly idsByQueue: Readonly<Record<string, readonly string[]>>;
  readonly sharing: readonly string[];
  readonly lines: readonly (readonly [at: number, attempt: number, text: string])[];
}

const GUARDS: Guards<EntryKinds> = {
  ...COMMON,
  idsByQueue: (value) => isObject(value) && Object.values(value).every(isTexts),
  // All of them and the entry itself must fit into one commit, with a part each.
  sharing: (value) =>
    Array.isArray(value) &&
    value.length < COMMIT_PARTS_MAX &&
    COMMON.ids(value) &&
    new Set(value).size === value.length,
  lines: (value) => isListOf(value, isLogLine),
};

function isLogLine(line: unknown): boolean {
  if (!Array.isArray(line) || line.length !== 3) return false;
  const [at, attempt, text] = line;
  return Number.isFinite(at) && Number.isFinite(attempt) && typeof text === "string";
}

/** The checked fields of {@link CancelFacts}. */
export const CANCEL_FACTS = {
  reason: "text?",
  by: "text?",
  /** When the task was cancelled, by the caller's clock. */
  at: "number",
} as const;

/** The author, time and reason of a cancellation. */
export interface CancelFacts extends RecordOf<typeof CANCEL_FACTS> {
  /** The handler did not stop in time. */
  readonly forced?: boolean;
  /** The handler of a child workflow has returned after the cancel; its steps were undone. */
  readonly returned?: boolean;
  /** The task was ended at once, without its undos. */
  readonly undo?: false;
}

const CANCEL = {
  /** How long the handler has to stop. */
  graceMs: "number",
} as const;

/** `task/{id}#cancel`: a running task is to be cancelled. */
export interface CancelRecord extends CancelFacts, RecordOf<typeof CANCEL> {}

/** Reads a cancellation. */
export const decodeCancel: Decoder<CancelRecord> = decoder(GUARDS, { ...CANCEL_FACTS, ...CANCEL });

const ATTEMPT = {
  attempt: "number",
  worker: "text",
  release: "text?",
  startedAt: "number",
  endedAt: "number",
  /** When the pause after it was to end. */
  retryAt: "number?",
  outcome: "text",
  error: "failure?",
} as const;

/** `task/{id}#attempt-{slot}`: an attempt that did not end the task. */
export interface AttemptRecord extends RecordOf<typeof ATTEMPT> {
  /** The agent that had the task. */
  readonly agent?: string;
  readonly outcome: AttemptOutcome;
  /** Only with a codec. Otherwise the exit is part of `error`. */
  readonly lateExit?: LateExit;
}

/** How an attempt ended. */
export type AttemptOutcome =
  | "failed"
  | "timeout"
  | "worker-lost"
  /** Its worker was shutting down, and exited before it had given the task back. */
  | "shutdown"
  | "cancelled"
  | "succeeded";

/** Reads an attempt's record. */
export const decodeAttempt: Decoder<AttemptRecord> = decoder(GUARDS, ATTEMPT);

const PROGRESS = {
  /** 0 to 100, rounded to 4 decimals. */
  percent: "number",
  attempt: "number",
  at: "number",
} as const;

/** `task/{id}#progress` */
export interface ProgressRecord extends RecordOf<typeof PROGRESS> {
  readonly detail?: unknown;
  /** Computed from the task's steps, because its handler has reported nothing. */
  readonly bySteps?: 1;
  /** The agent that has the task. */
  readonly agent?: string;
  /** There is no progress yet; the record only names the agent. */
  readonly silent?: 1;
  /** What a handler or method returned after its task had ended. */
  readonly late?: LateResult;
  /** The call that returned it, which a manual retry restores. */
  readonly lateCall?: Omit<AcceptanceRecord, "end">;
  /** Of the attempt that ended the task; a manual retry moves it to that attempt's record. */
  readonly lateExit?: LateExit;
  /** The removal of the task has begun, in the state of this revision. */
  readonly removing?: number;
  /** Not checked by the decoder; see {@link isAwakeRecord}. */
  readonly awake?: AwakeRecord;
}

/** What a running workflow waits for while its handler stays in memory. */
export interface AwakeRecord {
  /** The `takenAt` of the attempt that waits. */
  readonly takenAt: number;
  readonly waitsFor: string;
  readonly signals?: readonly string[];
  readonly until?: number;
  /** A step waits for another try. */
  readonly failing?: 1;
  /** As in the record of a sleep. */
  readonly stopping?: 1;
}

/** Whether a stored value is an {@link AwakeRecord}. */
export function isAwakeRecord(value: unknown): value is AwakeRecord {
  const { takenAt, waitsFor, signals = [], until = 0 } = Object(value);
  return [takenAt, until].every(Number.isFinite) && isTexts(signals) && isTexts([waitsFor]);
}

/** Reads a progress report. */
export const decodeProgress: Decoder<ProgressRecord> = decoder(GUARDS, PROGRESS);

const LOG = {
  /** Number of this part of the log, from 0; it determines the slot. */
  chunk: "number",
  /** The number of its first line, from 0. */
  first: "number",
  /** The time, attempt and text of each line. */
  lines: "lines",
} as const;

/** `log/{id}#{slot}`: consecutive lines of a task's log. */
export interface LogRecord extends RecordOf<typeof LOG, EntryKinds> {
  /** With a codec: the encoded texts of the lines, which are then empty. */
  readonly texts?: unknown;
  /** How many lines the log has got from each of the last calls at agents, as of this write. */
  readonly relayed?: Readonly<Record<string, number>>;
  /** For a task with steps: `told` and `toldAt` of its state, as of this write. */
  readonly told?: {
    readonly told: number;
    readonly toldAt: number;
    readonly generation: number;
    readonly round?: number | undefined;
  };
}

/** Reads a part of a log. */
export const decodeLog: Decoder<LogRecord> = decoder(GUARDS, LOG);

const CALL = { labels: "textsByName?" } as const;

/** `call/…`: a task that waits for an agent, with the labels if it does not name the agent. */
export interface CallRecord extends RecordOf<typeof CALL> {}

/** Reads the entry of a task that waits for an agent. */
export const decodeCall: Decoder<CallRecord> = decoder(GUARDS, CALL);

const EXPIRE = {
  queue: "queue",
  /** Approximate size of its records, in bytes. */
  bytes: "number",
  /** Attempts begun, if any are recorded. */
  attempts: "number?",
  /** When it failed; set if it has an entry under `failed/`. */
  failedAt: "number?",
  /** The tasks of a shared entry: `bytes` is their sum, the other fields apply to each. */
  ids: "sharing?",
} as const;

/**
 * `expire/…`: what the sweeper needs to remove an ended task, or several that share an entry,
 * without reading them.
 */
export interface ExpireRecord extends RecordOf<typeof EXPIRE, EntryKinds> {
  /** There may be entries under `log/`. */
  readonly logged?: true;
}

/** Reads an entry of the sweeper. */
export const decodeExpire: Decoder<ExpireRecord> = decoder(GUARDS, EXPIRE);

const CLAIM = {
  id: "id",
  /** Throttle: the end of the period. Debounce: when the Beat checks if the task still waits. */
  until: "number?",
  /**
   * Replace: when the Beat checks it. compat(data): an older Beat would delete an entry with
   * `until`.
   */
  checkAt: "number?",
  /** Replace: the earlier holders that were still active when the task was created. */
  earlier: "texts?",
  /** Replace: one that had ended by then, and may have done the work. */
  inDoubt: "id?",
  /** Replace: when the first task that was refused for `inDoubt` would have been due. */
  doubtUntil: "number?",
} as const;

/** `unique/…`, `throttle/…`, `debounce/…`: the task that holds the key. */
export interface ClaimRecord extends RecordOf<typeof CLAIM> {}

/** Reads a claim. */
export const decodeClaim: Decoder<ClaimRecord> = decoder(GUARDS, CLAIM);

const FAILED = {
  name: "text",
  reason: "text",
  attempt: "number",
  /** With name, code and the beginning of the message. */
  error: "failure",
  /** The task had begun under `atMostOnce`. compat(data): absent before 0.9.0. */
  began: "number?",
} as const;

/** `failed/…`: a dead letter, for listings. */
export interface FailedRecord extends RecordOf<typeof FAILED> {
  readonly reason: FailReason;
}

/** Reads a dead letter. */
export const decodeFailed: Decoder<FailedRecord> = decoder(GUARDS, FAILED);

const IN_FLIGHT = {
  /** The ids taken, by the queue that they waited in. */
  queues: "idsByQueue",
} as const;

/** `hand/{worker}/{batch}` */
export interface InFlightRecord extends RecordOf<typeof IN_FLIGHT, EntryKinds> {}

/** Reads which tasks a worker took in one batch. */
export const decodeInFlight: Decoder<InFlightRecord> = decoder(GUARDS, IN_FLIGHT);

/** A result that arrived after its task had ended. */
export interface LateResult {
  /** Absent if no agent ran the task. */
  readonly agent?: string;
  readonly result?: unknown;
}

/** How a stopped program ended, after its attempt had. */
export interface LateExit {
  readonly attempt: number;
  readonly error: TaskFailure;
}

/** Why a task failed. */
export type FailReason = (typeof FAIL_REASONS)[number];

/** Every {@link FailReason}. */
export const FAIL_REASONS = [
  "error",
  "no-retry",
  "invalid",
  "timeout",
  "total-timeout",
  "worker-lost",
] as const;
