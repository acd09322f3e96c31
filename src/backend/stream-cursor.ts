/**
 * Tracks how far one reader has got in a task's stream, and turns stored entries into the events
 * that this reader still needs. Each event carries the cursor as text, which the user can pass as
 * `after` to resume.
 *
 * An *offset* is a sortable string that identifies an event. Entries below the stream's *floor*
 * offset may have been deleted. Here a *part* is the chunks of one piece of work, such as a step's
 * try, and a *reset* tells the reader to drop them. A part's id sorts like an offset, before its
 * chunks.
 *
 * The text begins with a digest of the stream, and has one of these forms:
 *
 *     DIGEST-OFFSET              usually
 *     DIGEST-OFFSET-FLOOR        the reader began with this floor, so it needs nothing below it
 *     DIGEST-OFFSET-FLOOR-RESET  it has skipped chunks because of a reset that it has not reached;
 *                                a restore could lose that reset. FLOOR may be empty here.
 *
 * If the task includes the streams of its children, `_POSITION_DELETIONS` or
 * `_POSITION_DELETIONS_RESET` follows, which says the same about them. OFFSET is then empty until
 * the task itself has written.
 */
import { InvalidOptionsError } from "../base/errors.ts";
import { digestOf } from "../base/values/digest.ts";
import { shown } from "../base/values/options.ts";
import type { Entry } from "../store/store.ts";
import { HistoryLostError } from "../store/store-errors.ts";
import type { StreamEvent } from "../task/define/stream.ts";
import { isStreamOffset, parseStreamEntryKey, shiftedOffset } from "../task/keys/stream-keys.ts";
import type { StoredTask } from "../task/read/task-reader.ts";

const CURSOR_PATTERN = /^([^_]+)(?:_([0-9a-z]+)_([0-9a-f]*)(?:_([0-9a-z]+))?)?$/;

/** Splits a cursor's text into its fields. Missing ones are "". */
function parseCursor(text: unknown) {
  const match = typeof text === "string" ? CURSOR_PATTERN.exec(text) : null;
  const [, ofTask = "", position = "", deletions = "", childResetAhead = ""] = match ?? [];
  const [digest, ...offsets] = ofTask.split("-", 5);
  const [offset = "", floor = "", resetAhead = ""] = offsets;
  const hasOffsets = offsets.length >= 1 && offsets.length <= 3;
  const endsWithDash = offsets.length > 1 && offsets.at(-1) === "";
  const isWellFormed = hasOffsets && !endsWithDash && offsets.filter(Boolean).every(isStreamOffset);
  const isValid = isWellFormed && (offset !== "" || position !== "");
  return { isValid, digest, offset, floor, resetAhead, position, deletions, childResetAhead };
}

/** The error for a reader that has to start over. */
export function startOverError(reason: string): HistoryLostError {
  return new HistoryLostError(`${reason} Discard its chunks, and read again without after.`, 0);
}

/** How far a reader has got. */
export class StreamCursor {
  /** Everything up to here is delivered or skipped. */
  offset: string;
  // For the children's streams, maintained by `stream-merge.ts`: the reader's position, a digest of
  // the deletions known at that position, and the counterpart of `#resetAhead`.
  position: string;
  deletions: string;
  childResetAhead: string;
  isLost = false;
  readonly #taskId: string;
  readonly #label: string;
  readonly #streamDigest: string;
  /** The stream's floor when the reader began. */
  #floor: string;
  /** The offset of the newest reset for which chunks may have been skipped. */
  #resetAhead: string;
  /** The reader may have chunks of the parts up to this id, except for those in `#skippedParts`. */
  #lastPart: string;
  readonly #resumedAt: string;
  /** The parts that were invalid when the reader began, with the offsets of their resets or "". */
  #skippedParts: ReadonlyMap<string, string> = new Map();
  /** Those of them that begin after the offset, latest first. */
  #skippedPartsAhead: string[] = [];

  /** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `after` is a cursor of this stream. */
  constructor({ id, createRevision }: StoredTask, name: string, after: unknown) {
    this.#taskId = id;
    this.#label = `the stream ${name} of task ${id}`;
    this.#streamDigest = digestOf([id, createRevision, name]).slice(0, 12);
    const parsed = parseCursor(after);
    if (after !== undefined && !(parsed.isValid && parsed.digest === this.#streamDigest)) {
      const whose = parsed.isValid ? ", which belongs to another stream or task" : "";
      throw new InvalidOptionsError(
        `after must be a cursor of ${this.#label}; got ${shown(after)}${whose}. Omit it to read ` +
          "from the beginning.",
      );
    }
    this.offset = parsed.offset;
    this.#floor = parsed.floor;
    this.#resetAhead = parsed.resetAhead;
    this.position = parsed.position;
    this.deletions = parsed.deletions;
    this.childResetAhead = parsed.childResetAhead;
    this.#resumedAt = this.offset;
    this.#lastPart = this.offset;
  }

  /** Whether the reader has no chunk yet, so that it may still begin anywhere. */
  get isFresh(): boolean {
    return this.#lastPart === "";
  }

  /** The newest offset that the cursor relies on: its own, or that of a reset ahead; or "". */
  get newestOffset(): string {
    return this.#isBeforeReset ? this.#resetAhead : this.offset;
  }

  get #isBeforeReset(): boolean {
    return this.#resetAhead > this.offset;
  }

  /** Sets the stream's current floor and the parts to skip. Throws if the floor shows a loss. */
  begin(floor: string, skippedParts: ReadonlyMap<string, string>): void {
    if (this.isFresh) this.#floor = floor;
    // A floor only rises, unless the store has lost writes.
    if (floor < this.#floor) throw this.markLost();
    this.#skippedParts = skippedParts;
    this.#skippedPartsAhead = [...skippedParts.keys()].sort().reverse();
  }

  /** Whether the reader can go on although the entries below `floor` may be deleted. */
  canContinueWith(floor: string): boolean {
    return this.offset >= floor || this.#floor >= floor;
  }

  tooOldError(): HistoryLostError {
    return startOverError(`The cursor is older than what is kept of ${this.#label}.`);
  }

  /** Marks the cursor as pointing at lost events, and returns the error for that. */
  markLost(): HistoryLostError {
    this.isLost = true;
    const text = `A failover or restore has lost events of ${this.#label} that the cursor follows.`;
    return startOverError(text);
  }

  /**
   * Yields the events of an entry that the reader lacks, and advances the cursor. An entry is a
   * batch of chunks (`values`), keyed by the offset of the last one. Without values it is a reset.
   */
  *eventsOf({ key }: Entry, values: readonly unknown[]): Generator<StreamEvent, void> {
    const { offset: last, part } = parseStreamEntryKey(key);
    if (values.length === 0) return yield* this.resetAt(last, part);
    for (const [index, value] of values.entries()) {
      const offset = shiftedOffset(last, index + 1 - values.length);
      if (offset <= this.offset) continue;
      this.#moveTo(offset);
      if (this.#skippedParts.has(part)) continue;
      if (part > this.#lastPart) this.#lastPart = part;
      yield { type: "chunk", value, part, task: this.#taskId, cursor: this.text };
    }
  }

  /** Yields the reset of a part, if it is new and the reader may have chunks of the part. */
  *resetAt(offset: string, part: string): Generator<StreamEvent, void> {
    if (offset <= this.offset) return;
    this.#moveTo(offset);
    // Chunks of a skipped part can only have been delivered before the reader resumed.
    const lastKnown = this.#skippedParts.has(part) ? this.#resumedAt : this.#lastPart;
    if (part <= lastKnown) yield { type: "reset", part, task: this.#taskId, cursor: this.text };
  }

  #moveTo(offset: string): void {
    this.offset = offset;
    // The batches of a skipped part may be deleted, so passing its id counts as skipping them.
    while ((this.#skippedPartsAhead.at(-1) ?? offset) < offset) {
      const reset = this.#skippedParts.get(this.#skippedPartsAhead.pop() as string) ?? "";
      if (reset > this.#resetAhead) this.#resetAhead = reset;
    }
  }

  get text(): string {
    const floor = this.#floor > this.offset ? this.#floor : "";
    let text = `${this.#streamDigest}-${this.offset}`;
    if (this.#isBeforeReset) text += `-${floor}-${this.#resetAhead}`;
    else if (floor) text += `-${floor}`;
    if (!this.position) return text;
    text += `_${this.position}_${this.deletions}`;
    return this.childResetAhead ? `${text}_${this.childResetAhead}` : text;
  }
}
