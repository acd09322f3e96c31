/**
 * The stored records of a task's streams (`ctx.stream`), whose values are called *chunks*.
 *
 * A stream's *part* is the chunks that one piece of work, such as one try of a step, has written to
 * it. If the work is repeated, its part is *reset*, which tells readers to drop those chunks. Each
 * stream is a log, in which an entry's position is its *offset*. If a step fails once, that may be:
 *
 * ```
 * batch ["Hel"] of part A, reset of part A, batch ["Hello", "!"] of part B
 * ```
 *
 * Besides the logs, a task stores one record for each part, and one *head* for all its streams.
 *
 * Only the attempt that holds the task appends, at ever greater offsets. A part's record is stored
 * no later than its first batch. A batch is deleted only after the reset of its part. Any other
 * entry is deleted only after the stream's *floor*, an offset in the head, has risen above it.
 */
import { listAll } from "../../coordination/follower.ts";
import { prefixRange } from "../../store/range.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { streamHeadKey } from "../keys/stream-keys.ts";
import { COMMON, type Decoder, decoder, type RecordOf } from "../records/record-schema.ts";
import type { SpecRecord } from "../records/records.ts";
import { attachedKey, isForgotten } from "./forgotten-steps.ts";
import { type Position, racesIn, type StoredStep } from "./step-record.ts";

/** The default of `streamBytesMax`. */
export const STREAM_BYTES_DEFAULT = 16_777_216;

const HEAD = {
  /** For each stream, the offset below which a reader may have missed something; at first "". */
  floors: "textsByName",
  /** The parts of earlier rounds are gone, or being deleted. `again()` begins a new round. */
  firstRound: "whole",
  /**
   * The `takenAt` of the last attempt that succeeded. That attempt has reset all parts that do not
   * count, such as those of failed tries.
   */
  settledBy: "number?",
  /** 1: the task passes on the streams of a child; see `shown-tasks.ts`. */
  shows: "number?",
} as const;

/** What holds for all streams of a task. */
export interface StreamHead extends RecordOf<typeof HEAD> {}

const PART = {
  /** The name of the stream. */
  name: "text",
  /** These three identify the attempt that wrote the part. */
  round: "whole",
  generation: "whole",
  fence: "whole",
  /** If the task handles several inputs of a map: the prefix of this input. Else "". */
  input: "text",
  /** The key of the step whose try wrote it. */
  step: "text?",
  /** 1: the part belongs to one call of the handler, so the next call resets it. */
  once: "number?",
  /**
   * The number of its stored chunks, their size, and the offset of the last one. These may lag
   * behind while the part is being written.
   */
  count: "whole",
  bytes: "whole",
  last: "text?",
  /** The offset of its reset. */
  reset: "text?",
  /** If a later attempt has reset the part: the offset of its last chunk in each attempt. */
  ends: "texts?",
  /**
   * 1: the batches are not deleted despite the reset, because the step's result may yet be used.
   * Its chunks are then copied to a new part.
   */
  kept: "number?",
  /**
   * The id of the `kept` part that this one copies. The copy is complete once that part is no
   * longer `kept`.
   */
  copyOf: "text?",
  /**
   * For a *link*, a part that stands for the streams of a child: the key of the child's step. `as`
   * is the name of that step.
   */
  child: "text?",
  as: "text?",
} as const;

/** A part of a child or a further descendant whose streams the task shows. */
export interface PartBelow {
  readonly name: string;
  readonly part: string;
  readonly task: string;
}

/** Where a handler was when it wrote outside of a step. */
export interface HandlerPosition {
  /** The path of its branch. */
  readonly scope: string;
  /** The key of the last step that was delivered, and the position in the history after that. */
  readonly event: string;
  readonly position: Position;
  /** It had awaited something other than a step, so a replay may get there at another position. */
  readonly isLate: boolean;
}

/** The chunks that one piece of work has written to one stream. */
export interface StreamPartRecord extends RecordOf<typeof PART> {
  /** For a part that was written outside of any step: where the handler was. */
  readonly place?: HandlerPosition;
  /** For the link to a child that a retry or `again()` has discarded: the parts that it showed. */
  readonly below?: readonly PartBelow[];
}

/** An entry of a stream's log: a batch of `count` chunks, or with a `count` of 0 a reset. */
export interface StreamEntry {
  readonly count: number;
  /** The list of chunks, or its encrypted form. */
  readonly values?: unknown;
}

/** Reads the head of a task's streams. */
export const decodeStreamHead: Decoder<StreamHead> = decoder(COMMON, HEAD);

/** Reads the record of a part. */
export const decodeStreamPart: Decoder<StreamPartRecord> = decoder(COMMON, PART);

/** Reads an entry of a stream. */
export const decodeStreamEntry: Decoder<StreamEntry> = decoder(COMMON, { count: "whole" });

/** The head of a task's streams and their parts, oldest first, as of `revision` or later. */
export interface StoredStreams {
  readonly head: StreamHead | undefined;
  headRevision: Revision;
  readonly parts: Map<string, StreamPartRecord>;
  /** The entries from which the parts were read. */
  readonly records: Map<string, Entry>;
  readonly revision: Revision;
}

/** Reads the head and the parts under a prefix. */
export async function readStreams(store: Store, prefix: string): Promise<StoredStreams> {
  const headKey = streamHeadKey(prefix);
  const { entries, revision } = await listAll(store, prefixRange(headKey));
  const head = entries[0]?.key === headKey ? entries.shift() : undefined;
  const records = new Map(entries.map((entry) => [entry.key.slice(headKey.length), entry]));
  return {
    head: head && decodeStreamHead(head.value),
    headRevision: head?.modRevision ?? 0,
    parts: new Map([...records].map(([id, { value }]) => [id, decodeStreamPart(value)])),
    records,
    revision,
  };
}

/** Reads only the head. */
export async function readStreamHead(
  store: Store,
  prefix: string,
): Promise<StreamHead | undefined> {
  const entry = await store.get(streamHeadKey(prefix));
  return entry && decodeStreamHead(entry.value);
}

/** The floor of a stream; `undefined` if the task has no such stream. */
export function streamFloor(head: StreamHead | undefined, name: string): string | undefined {
  return head && Object.hasOwn(head.floors, name) ? head.floors[name] : undefined;
}

/**
 * How a try of a step has ended, according to the step's record. `void`: the step was undone,
 * discarded, or resolved by a person.
 */
export interface TryOutcome {
  readonly is: "succeeded" | "failed" | "unrecorded" | "void";
  /** The step has lost a race. */
  readonly hasLost: boolean;
}

/**
 * Returns a function that tells how the last try of a step in one attempt has ended. The attempt's
 * `fence` is enough to identify that try, because the parts of its earlier tries are reset before
 * the step is recorded.
 */
export function tryOutcomesIn(
  spec: SpecRecord,
  records: ReadonlyMap<string, StoredStep>,
): (step: string, fence: Revision) => TryOutcome {
  const lost = new Set(racesIn(records).flatMap((race) => race.lost));
  return (step, fence) => {
    const hasLost = lost.has(step);
    const record = records.get(step)?.record;
    const isUndone = records.get(attachedKey(step, "undo"))?.record.result === "undone";
    if (isUndone || record?.resolved || (spec.round && isForgotten(spec, step))) {
      return { is: "void", hasLost };
    }
    if (!record?.done || record.fence !== fence) return { is: "unrecorded", hasLost };
    return { is: record.error ? "failed" : "succeeded", hasLost };
  };
}
