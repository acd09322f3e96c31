/**
 * What a task stores of its streams. A *part* is the chunks that one piece of work, such as a try
 * of a step, has written. If the work is repeated, its part is *reset*, so readers drop it. There
 * is one head, a record for each part, and for each stream a log of batches and resets.
 *
 * Only the attempt that holds the task appends, at ever greater offsets. A part's record is stored
 * no later than its first batch. A batch is deleted only after the reset of its part, and any other
 * entry only after the stream's floor has risen above it.
 */
import { listAll } from "../../coordination/follower.ts";
import { prefixRange } from "../../store/range.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { streamHeadKey } from "../keys/stream-keys.ts";
import { COMMON, type Decoder, decoder, type RecordOf } from "../records/record-members.ts";
import type { SpecRecord } from "../records/records.ts";
import { attachedKey, isForgotten } from "./forgotten-steps.ts";
import { type Position, racesIn, type StoredStep } from "./step-record.ts";

/** The default of `streamBytesMax`. */
export const STREAM_BYTES_DEFAULT = 16_777_216;

const HEAD = {
  /** For each stream, the offset below which a reader may have missed something; at first "". */
  floors: "textsByName",
  /** The parts of earlier rounds are gone, or being deleted. */
  firstRound: "whole",
  /** The `takenAt` of the last attempt that succeeded, and so has reset all that does not count. */
  settledBy: "number?",
  /** 1: it has shown a child; see `shown-tasks.ts`. */
  shows: "number?",
} as const;

/** What holds for all streams of a task. */
export interface StreamHead extends RecordOf<typeof HEAD> {}

const PART = {
  name: "text",
  round: "whole",
  generation: "whole",
  fence: "whole",
  /** The prefix of its input in a chunk of a map; otherwise "". */
  input: "text",
  /** The key of the step whose try wrote it. */
  step: "text?",
  /** 1: no replay continues it, so the next call of the handler resets it. */
  once: "number?",
  /** Its stored chunks, their size, and the offset of the last. These may lag while it is open. */
  count: "whole",
  bytes: "whole",
  last: "text?",
  /** The offset of its reset. */
  reset: "text?",
  /** If a later attempt has reset it: the offset of its last chunk in each attempt. */
  ends: "texts?",
  /** 1: its batches stay despite the reset, because its step may count again. */
  kept: "number?",
  /** The kept part that it repeats. It is complete once that one is no longer kept. */
  copyOf: "text?",
  /** In a link: the key and the name of the step whose task it shows. */
  child: "text?",
  as: "text?",
} as const;

/** A part of a shown task, or of one that it shows. */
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
  readonly place?: HandlerPosition;
  /** In the link to a forgotten child: the parts that it has shown. */
  readonly below?: readonly PartBelow[];
}

/** A batch; with a `count` of 0, a reset. */
export interface StreamEntry {
  readonly count: number;
  /** A list, or its envelope. */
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

/** What the records say of a try. `void`: its step was undone, forgotten or resolved. */
export interface TryFate {
  readonly is: "succeeded" | "failed" | "unrecorded" | "void";
  readonly hasLost: boolean;
}

/**
 * Judges the last try that an attempt has made of a step. Its earlier tries are reset before the
 * step is recorded, so the fence identifies it.
 */
export function fateOfTries(
  spec: SpecRecord,
  records: ReadonlyMap<string, StoredStep>,
): (step: string, fence: Revision) => TryFate {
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
