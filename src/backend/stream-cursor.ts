/**
 * Turns the entries of a stream into the events for one reader. A *part* is the chunks of one piece
 * of work, such as a step's try; a *reset* cancels them. Entries below the *floor* may be deleted.
 */
import { InvalidOptionsError } from "../base/errors.ts";
import { digestOf } from "../base/values/digest.ts";
import { shown } from "../base/values/options.ts";
import type { Entry } from "../store/store.ts";
import { HistoryLostError } from "../store/store-errors.ts";
import type { StreamEvent } from "../task/define/stream.ts";
import { isStreamOffset, parseStreamEntryKey, shiftedOffset } from "../task/keys/stream-keys.ts";
import type { StoredTask } from "../task/read/task-reader.ts";

const PATTERN = /^([^_]+)(?:_([0-9a-z]+)_([0-9a-f]*)(?:_([0-9a-z]+))?)?$/;

/** The parts that no longer count, each with the offset of its reset; "" if none is stored. */
export type HiddenParts = ReadonlyMap<string, string>;

/**
 * How far a reader has got. As text it is `{stream}-{offset}`, followed by `-{floor}` while the
 * reader is below the floor at which it began: it has seen nothing that was removed before that.
 * Once the task shows a child, `_{position}_{gaps}` follows; see `shown-reading.ts`.
 *
 * A reader skips the chunks of a part that it knows to be reset. Until it gets to that reset, it
 * relies on a write that lies ahead, and that a restore may lose. So meanwhile `-{offset}` of the
 * reset follows the floor, or for a child `_{position}` follows the gaps.
 */
export class StreamCursor {
  /** Everything up to here is delivered or skipped. */
  offset = "";
  /** The same for the streams of children that the task shows. */
  position = "";
  /** A digest of the children's entries that were already deleted at that position. */
  gaps = "";
  /** The position of the newest reset ahead for which chunks of children may have been skipped. */
  positionAhead = "";
  /** Set by {@link lost}. */
  isRefuted = false;
  readonly #task: string;
  readonly #label: string;
  readonly #stream: string;
  #floor = "";
  /** The offset of the newest reset for which chunks may have been skipped. */
  #ahead = "";
  /** The reader may have chunks of the parts up to this id, except for those in `#hidden`. */
  #lastPart = "";
  readonly #resumedAt: string;
  #hidden: HiddenParts = new Map();
  /** The hidden parts that begin after the offset, latest first. */
  #unreached: string[] = [];

  /** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `after` is a cursor of this stream. */
  constructor({ id, createRevision }: StoredTask, name: string, after: unknown) {
    this.#task = id;
    this.#label = `the stream ${name} of task ${id}`;
    this.#stream = digestOf([id, createRevision, name]).slice(0, 12);
    const fields = (typeof after === "string" && PATTERN.exec(after)) || [];
    const [, own, position = "", gaps = "", positionAhead = ""] = fields;
    const [stream, ...offsets] = own?.split("-", 5) ?? [];
    const mayBeEmpty = [position !== "", offsets.length === 3];
    const isOffset = (text: string, at: number) => (text ? isStreamOffset(text) : mayBeEmpty[at]);
    const isValid = [1, 2, 3].includes(offsets.length) && offsets.every(isOffset);
    if (after !== undefined && !(isValid && stream === this.#stream)) {
      const whose = isValid ? ", which belongs to another stream or task" : "";
      throw new InvalidOptionsError(
        `after must be a cursor of ${this.#label}; got ${shown(after)}${whose}. Omit it to read ` +
          "from the beginning.",
      );
    }
    [this.offset = "", this.#floor = "", this.#ahead = ""] = offsets;
    [this.position, this.gaps, this.positionAhead] = [position, gaps, positionAhead];
    this.#resumedAt = this.offset;
    this.#lastPart = this.offset;
  }

  /** Whether the reader has no chunk yet, so that it may still begin anywhere. */
  get isFresh(): boolean {
    return this.#lastPart === "";
  }

  /** The newest offset on which the reader's text depends; "" if there is none. */
  get reach(): string {
    return [this.#ahead, this.offset].sort()[1] as string;
  }

  /** Begins at a floor, without the chunks of the `hidden` parts. */
  begin(floor: string, hidden: HiddenParts): void {
    if (this.isFresh) this.#floor = floor;
    // A floor never sinks within one history.
    if (floor < this.#floor) throw this.lost();
    this.#hidden = hidden;
    this.#unreached = [...hidden.keys()].sort().reverse();
  }

  /** Whether nothing that the reader needs was removed. */
  isAbove(floor: string): boolean {
    return this.offset >= floor || this.#floor >= floor;
  }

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

  /** The new events of an entry that has these values; a reset has none. */
  *eventsOf({ key }: Entry, values: readonly unknown[]): Generator<StreamEvent, void> {
    const { offset: last, part } = parseStreamEntryKey(key);
    if (values.length === 0) return yield* this.resetAt(last, part);
    for (const [index, value] of values.entries()) {
      const offset = shiftedOffset(last, index + 1 - values.length);
      if (offset <= this.offset) continue;
      this.#moveTo(offset);
      if (this.#hidden.has(part)) continue;
      if (part > this.#lastPart) this.#lastPart = part;
      yield { type: "chunk", value, part, task: this.#task, cursor: this.text };
    }
  }

  /** The reset of a part, if it is new and the reader may have chunks of the part. */
  *resetAt(offset: string, part: string): Generator<StreamEvent, void> {
    if (offset <= this.offset) return;
    this.#moveTo(offset);
    const lastKnown = this.#hidden.has(part) ? this.#resumedAt : this.#lastPart;
    if (part <= lastKnown) yield { type: "reset", part, task: this.#task, cursor: this.text };
  }

  #moveTo(offset: string): void {
    this.offset = offset;
    // The batches of a hidden part may be deleted, so passing its id counts as skipping them.
    while ((this.#unreached.at(-1) ?? offset) < offset) {
      const reset = this.#hidden.get(this.#unreached.pop() as string) ?? "";
      if (reset > this.#ahead) this.#ahead = reset;
    }
  }

  get text(): string {
    const floor = this.#floor > this.offset ? this.#floor : "";
    const later = this.#ahead > this.offset ? `-${floor}-${this.#ahead}` : floor && `-${floor}`;
    const shown = `_${this.position}_${this.gaps}${this.positionAhead && `_${this.positionAhead}`}`;
    return `${this.#stream}-${this.offset}${later}${this.position && shown}`;
  }
}
