/**
 * Tracks how far one reader has got in a task's stream, and turns stored entries into the events
 * that this reader still needs. Each event carries the cursor as text, which the user can pass as
 * `after` to resume.
 *
 * An *offset* is a sortable string that identifies an event. A *part* is the chunks of one piece of
 * work, such as a step's try; its id sorts like an offset, before its chunks. A *reset* tells the
 * reader to drop a part's chunks. A part is *hidden* if it was already invalid when the reader
 * began, so its chunks are skipped. Entries below the stream's *floor* offset may have been
 * deleted.
 */
import { InvalidOptionsError } from "../base/errors.ts";
import { digestOf } from "../base/values/digest.ts";
import { shown } from "../base/values/options.ts";
import type { Entry } from "../store/store.ts";
import { HistoryLostError } from "../store/store-errors.ts";
import type { StreamEvent } from "../task/define/stream.ts";
import { isStreamOffset, parseStreamEntryKey, shiftedOffset } from "../task/keys/stream-keys.ts";
import type { StoredTask } from "../task/read/task-reader.ts";

/** Splits a cursor's text into the task's own section, `position`, `gaps` and `positionAhead`. */
const CURSOR_PATTERN = /^([^_]+)(?:_([0-9a-z]+)_([0-9a-f]*)(?:_([0-9a-z]+))?)?$/;

/** The hidden parts by id, each with the offset of its reset; "" if no reset is stored. */
export type HiddenParts = ReadonlyMap<string, string>;

/**
 * How far a reader has got. Usually its text is `{stream digest}-{offset}`. Three things may be
 * appended.
 *
 * `-{floor}`, while the reader is still below the floor at which it began. That shows that the
 * entries deleted up to there are none that it needs.
 *
 * `-{offset of a reset}` after the floor, while the reader has skipped chunks because of a reset
 * that it has not reached. A restore could lose that reset, and the reader must then notice.
 *
 * `_{position}_{gaps}`, once the task shows the streams of its children (`shown-reading.ts`), and
 * then `_{positionAhead}` for a child's reset that the reader has not reached.
 */
export class StreamCursor {
  /** Everything up to here is delivered or skipped. */
  offset = "";
  /** Like `offset`, but in the merged order of the children's streams that the task shows. */
  position = "";
  /** A digest of the children's entries that were already deleted at that position. */
  gaps = "";
  /** The position of the newest reset ahead for which chunks of children may have been skipped. */
  positionAhead = "";
  /** Whether the cursor was found to point at events that the store has lost; see {@link lost}. */
  isRefuted = false;
  readonly #taskId: string;
  readonly #label: string;
  readonly #streamDigest: string;
  /** The stream's floor when the reader began. */
  #floor = "";
  /** The offset of the newest reset for which chunks may have been skipped. */
  #resetAhead = "";
  /** The reader may have chunks of the parts up to this id, except for those in `#hidden`. */
  #lastPart = "";
  readonly #resumedAt: string;
  #hidden: HiddenParts = new Map();
  /** The hidden parts that begin after the offset, latest first. */
  #unreached: string[] = [];

  /** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `after` is a cursor of this stream. */
  constructor({ id, createRevision }: StoredTask, name: string, after: unknown) {
    this.#taskId = id;
    this.#label = `the stream ${name} of task ${id}`;
    this.#streamDigest = digestOf([id, createRevision, name]).slice(0, 12);
    const fields = (typeof after === "string" && CURSOR_PATTERN.exec(after)) || [];
    const [, own, position = "", gaps = "", positionAhead = ""] = fields;
    const [stream, ...offsets] = own?.split("-", 5) ?? [];
    // `offsets` is [offset, floor, reset ahead]. The offset may be empty if only children's events
    // were read, and the floor if a reset follows it.
    const mayBeEmpty = [position !== "", offsets.length === 3];
    const isOffset = (text: string, at: number) => (text ? isStreamOffset(text) : mayBeEmpty[at]);
    const isValid = [1, 2, 3].includes(offsets.length) && offsets.every(isOffset);
    if (after !== undefined && !(isValid && stream === this.#streamDigest)) {
      const whose = isValid ? ", which belongs to another stream or task" : "";
      throw new InvalidOptionsError(
        `after must be a cursor of ${this.#label}; got ${shown(after)}${whose}. Omit it to read ` +
          "from the beginning.",
      );
    }
    [this.offset = "", this.#floor = "", this.#resetAhead = ""] = offsets;
    [this.position, this.gaps, this.positionAhead] = [position, gaps, positionAhead];
    this.#resumedAt = this.offset;
    this.#lastPart = this.offset;
  }

  /** Whether the reader has no chunk yet, so that it may still begin anywhere. */
  get isFresh(): boolean {
    return this.#lastPart === "";
  }

  /** The newest offset that the cursor relies on: its own, or that of a reset ahead; or "". */
  get reach(): string {
    return [this.#resetAhead, this.offset].sort()[1] as string;
  }

  /** Sets the stream's current floor and the parts to skip. Throws if the floor shows a loss. */
  begin(floor: string, hidden: HiddenParts): void {
    if (this.isFresh) this.#floor = floor;
    // A floor only rises, unless the store has lost writes.
    if (floor < this.#floor) throw this.lost();
    this.#hidden = hidden;
    this.#unreached = [...hidden.keys()].sort().reverse();
  }

  /** Whether the reader can go on although the entries below `floor` may be deleted. */
  isAbove(floor: string): boolean {
    return this.offset >= floor || this.#floor >= floor;
  }

  /** Returns the error for a reader that needs entries which were deleted. */
  tooOld(): HistoryLostError {
    const text = `The cursor is older than what is kept of ${this.#label}.`;
    return new HistoryLostError(`${text} Discard its chunks, and read again without after.`, 0);
  }

  /** Marks the cursor as pointing at lost events, and returns the error for that. */
  lost(): HistoryLostError {
    this.isRefuted = true;
    const text = `A failover or restore has lost events of ${this.#label} that the cursor follows.`;
    return new HistoryLostError(`${text} Discard its chunks, and read again without after.`, 0);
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
      if (this.#hidden.has(part)) continue;
      if (part > this.#lastPart) this.#lastPart = part;
      yield { type: "chunk", value, part, task: this.#taskId, cursor: this.text };
    }
  }

  /** Yields the reset of a part, if it is new and the reader may have chunks of the part. */
  *resetAt(offset: string, part: string): Generator<StreamEvent, void> {
    if (offset <= this.offset) return;
    this.#moveTo(offset);
    // Chunks of a hidden part can only have been delivered before the reader resumed.
    const lastKnown = this.#hidden.has(part) ? this.#resumedAt : this.#lastPart;
    if (part <= lastKnown) yield { type: "reset", part, task: this.#taskId, cursor: this.text };
  }

  #moveTo(offset: string): void {
    this.offset = offset;
    // The batches of a hidden part may be deleted, so passing its id counts as skipping them.
    while ((this.#unreached.at(-1) ?? offset) < offset) {
      const reset = this.#hidden.get(this.#unreached.pop() as string) ?? "";
      if (reset > this.#resetAhead) this.#resetAhead = reset;
    }
  }

  /** The cursor as users get it; the class comment has the format. */
  get text(): string {
    const floor = this.#floor > this.offset ? this.#floor : "";
    const later =
      this.#resetAhead > this.offset ? `-${floor}-${this.#resetAhead}` : floor && `-${floor}`;
    const shown = `_${this.position}_${this.gaps}${this.positionAhead && `_${this.positionAhead}`}`;
    return `${this.#streamDigest}-${this.offset}${later}${this.position && shown}`;
  }
}
