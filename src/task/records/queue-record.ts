/** The stored settings of a queue. */

import { isLimitRecords, type LimitRecord } from "./limit-record.ts";
import {
  COMMON,
  type Decoder,
  decoder,
  type FieldTypes,
  type RecordOf,
  type Validators,
} from "./record-schema.ts";
import type { RetentionRecord, RetryRecord, TimeoutRecord } from "./records.ts";

interface QueueFieldTypes extends FieldTypes {
  readonly pause: PauseRecord;
  readonly limit: LimitRecord;
  readonly retry: RetryRecord;
  readonly timeout: TimeoutRecord;
  readonly retention: RetentionRecord;
  readonly keep: { readonly count?: number; readonly bytes?: number };
}

const QUEUE = {
  /** Set while no task is taken from the queue. */
  paused: "pause?",
  /** `retry`, `timeout` and `retention` are defaults, for tasks that do not set their own. */
  retry: "retry?",
  timeout: "timeout?",
  retention: "retention?",
  order: "text?",
  /** Most tasks of the queue that one worker runs at once. */
  concurrency: "number?",
  /** Most ended tasks to keep, and most bytes of them, whatever their age. */
  keep: "keep?",
  /** Set by a layer: a limit that workers add to each task that lacks it (`added-limits.ts`). */
  limit: "limit?",
  /** Not a setting: a worker must know the paused types of this revision (`broker/types.ts`). */
  typesAt: "number?",
} as const;

/** `queue/{queue}`: the settings of a queue. Every field may be absent. */
export interface QueueRecord extends RecordOf<typeof QUEUE, QueueFieldTypes> {
  /** `"strict"`: tasks start in order across the whole queue. Default `"sharded"`. */
  readonly order?: "sharded" | "strict";
}

/** When a queue was paused, by whom and why. */
export interface PauseRecord {
  readonly at: number;
  readonly by?: string;
  readonly reason?: string;
}

const isAnyObject = (value: unknown) => value !== null && typeof value === "object";
const VALIDATORS: Validators<QueueFieldTypes> = {
  ...COMMON,
  pause: isAnyObject,
  limit: (value) => isLimitRecords([value]),
  retry: isAnyObject,
  timeout: isAnyObject,
  retention: isAnyObject,
  keep: isAnyObject,
};
const settingsIn: Decoder<QueueRecord> = decoder(VALIDATORS, QUEUE);

/** @throws RecordMalformedError (`RECORD_MALFORMED`) when the bytes are not a queue's settings. */
export function decodeQueue(bytes: Uint8Array): QueueRecord {
  // Without the version: callers count the fields to find out whether a queue has settings.
  const { v: _version, ...settings } = settingsIn(bytes) as QueueRecord & { readonly v?: unknown };
  return settings;
}
