/**
 * Writes the `ctx.log` lines of one attempt to the store without delaying its handler.
 *
 * A task's log is a ring of {@link LOG_SLOTS} keys, so the newest lines overwrite the oldest. Lines
 * are collected in memory in *pieces*, one for each key. A piece keeps growing after it was
 * written, until it is full and the next one starts. At most every {@link PERIOD_MS}, all changed
 * pieces are written in one transaction, on the condition that the attempt still holds its task.
 * What is left at the end is written with the attempt's outcome. Memory holds no more pieces than
 * the ring has keys, because older ones would be overwritten anyway.
 *
 * If the task has a log already, the attempt reads it before its first write and continues it.
 * While the store is unreachable, the pieces wait for the next period. If the store refuses a
 * write, the attempt has lost its task, and nothing more is written. If the process dies, the lines
 * of the last period are lost.
 */

import type { CancelTimer } from "../../base/time/clock.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { put, type Write } from "../../store/part.ts";
import { attemptHolds, type HeldAttempt } from "../../task/attempts/attempt.ts";
import {
  LOG_CHUNK_BYTES_MAX,
  LOG_LINE_BYTES,
  lastLogLines,
  readLogRecords,
} from "../../task/attempts/log.ts";
import { decodingStore } from "../../task/codec/decoding-store.ts";
import { LOG_SLOTS, logKey } from "../../task/keys/log-keys.ts";
import { encodeRecord, type LogRecord } from "../../task/records/records.ts";
import type { AttemptRunDeps } from "./run-deps.ts";

const PERIOD_MS = 500;
/** More lines than the whole ring can hold. */
const LINES_MAX = Math.ceil((LOG_SLOTS * LOG_CHUNK_BYTES_MAX) / LOG_LINE_BYTES) + LOG_SLOTS;

interface Piece {
  /** The number of the piece, from 0 in this attempt. */
  readonly chunk: number;
  /** The number of its first line, from 0 in this attempt. */
  first: number;
  readonly lines: (readonly [at: number, attempt: number, text: string])[];
  bytes: number;
  /** Number of lines that are known to be in the store; -1 forces another write. */
  written: number;
}

/** Dependencies of a {@link LogWriter}. */
export interface LogDeps extends Pick<AttemptRunDeps, "store" | "coder" | "runtime" | "giveUp"> {
  /** Called when the store refused a write because the attempt has lost its task. */
  stale(): void;
  /**
   * Counts that are stored with each piece, so that nothing is logged twice: the outputs that a
   * replay skips (`told`), and the lines that were copied from each call to an agent (`relayed`).
   */
  counts(): { readonly told: LogRecord["told"]; readonly relayed: LogRecord["relayed"] };
}

/** Writes the log of one attempt. */
export class LogWriter {
  readonly #deps: LogDeps;
  readonly #owner: HeldAttempt;
  #pieces: Piece[] = [];
  /** The read of the earlier attempts' log, while it is under way. */
  #reading: Promise<void> | undefined;
  /** What earlier attempts add to the numbers of pieces and lines; `undefined` until it is read. */
  #offset: { readonly chunk: number; readonly line: number } | undefined;
  #writing = false;
  #cancelTimer: CancelTimer | undefined;
  #closed = false;

  constructor(deps: LogDeps, held: HeldAttempt) {
    this.#deps = deps;
    this.#owner = held;
    if (!held.attempt.state.logged) this.#offset = { chunk: 0, line: 0 };
  }

  /** Adds text of one or more lines; see `TaskContext.log`. */
  add(text: string): void {
    if (this.#closed) return;
    const at = this.#deps.runtime.clock.now();
    // Keep only the last lines of a huge text. `before` is the number of those left out.
    const { before, lines } = lastLogLines(text, LINES_MAX);
    if (before > 0) this.#startPiece(before);
    for (const line of lines) this.#append(at, line);
    this.#scheduleFlush();
  }

  /** Writes the last piece again, because the counts that are stored with it have changed. */
  touch(): void {
    const last = this.#pieces.at(-1);
    if (!last) return;
    last.written = -1;
    this.#scheduleFlush();
  }

  /** Stops writing. Returns the writes that the outcome must include. */
  async close(): Promise<readonly Write[]> {
    this.#closed = true;
    this.#cancelTimer?.();
    if (this.#pieces.every(isWritten)) return [];
    await this.#findEnd();
    return this.#pieces.filter((piece) => !isWritten(piece)).map((piece) => this.#toWrite(piece));
  }

  #append(at: number, text: string): void {
    const bytes = bytesOf(text);
    let piece = this.#pieces.at(-1);
    if (!piece || piece.bytes + bytes > LOG_CHUNK_BYTES_MAX) piece = this.#startPiece();
    piece.lines.push([at, this.#owner.attempt.state.attempt, text]);
    piece.bytes += bytes;
  }

  /** Starts a piece, after `skipped` lines that do not fit into the ring. */
  #startPiece(skipped = 0): Piece {
    const last = this.#pieces.at(-1);
    const piece: Piece = {
      chunk: last ? last.chunk + 1 : 0,
      first: (last ? last.first + last.lines.length : 0) + skipped,
      lines: [],
      bytes: 0,
      written: 0,
    };
    this.#pieces.push(piece);
    if (this.#pieces.length > LOG_SLOTS) this.#pieces.shift();
    return piece;
  }

  #scheduleFlush(): void {
    if (this.#writing || this.#closed || this.#cancelTimer) return;
    this.#cancelTimer = this.#deps.runtime.clock.after(PERIOD_MS, () => {
      this.#cancelTimer = undefined;
      this.#flush();
    });
  }

  async #flush(): Promise<void> {
    this.#writing = true;
    try {
      await this.#findEnd();
      if (!this.#closed) await this.#commit();
    } catch {
      // The store is away: the pieces are kept and written after the next period.
    }
    this.#writing = false;
    if (!this.#pieces.every(isWritten)) this.#scheduleFlush();
  }

  async #commit(): Promise<void> {
    const changed = this.#pieces.filter((piece) => !isWritten(piece));
    const lengths = changed.map(({ lines }) => lines.length);
    const writes = changed.map((piece) => this.#toWrite(piece));
    // From here on, -1 means that `touch` was called during this commit.
    for (const piece of changed) piece.written = 0;
    const { attempt } = this.#owner;
    const part = { guards: [attemptHolds(attempt)], writes };
    const [result] = await this.#deps.store.commit([part]);
    // `hasLostTask` is false if the guard failed only because the attempt had rewritten its own
    // state.
    if (result?.applied) {
      for (const [index, piece] of changed.entries())
        if (piece.written !== -1) piece.written = lengths[index] ?? 0;
    } else if (!this.#closed && (await this.#owner.hasLostTask(attempt))) {
      this.#closed = true;
      this.#deps.stale();
    }
  }

  #toWrite({ chunk, first, lines }: Piece): Write {
    const before = this.#offset ?? { chunk: 0, line: 0 };
    const { told, relayed } = this.#deps.counts();
    const position = { chunk: before.chunk + chunk, first: before.line + first };
    const record: LogRecord = {
      ...position,
      lines,
      ...(told && { told }),
      ...(relayed && { relayed }),
    };
    return put(logKey(this.#owner.attempt.id, record.chunk), encodeRecord(record));
  }

  /** Finds out where the log of earlier attempts ends. */
  #findEnd(): Promise<void> {
    if (this.#offset) return Promise.resolve();
    this.#reading ??= this.#readEnd().finally(() => {
      this.#reading = undefined;
    });
    return this.#reading;
  }

  async #readEnd(): Promise<void> {
    const { store, coder, runtime, giveUp } = this.#deps;
    const read = () => readLogRecords(decodingStore(store, coder), this.#owner.attempt.id);
    const last = (await untilAnswered(read, runtime, giveUp)).at(-1);
    this.#offset = last ? this.#continueAfter(last) : { chunk: 0, line: 0 };
  }

  /**
   * Returns the offset for continuing after the last stored piece. If there is space, that piece's
   * lines are merged into the first piece here, which then overwrites it. A piece that the codec
   * could not decode is left alone.
   */
  #continueAfter({ chunk, first, lines, texts: undecoded }: LogRecord): {
    chunk: number;
    line: number;
  } {
    const line = first + lines.length;
    const piece = this.#pieces[0];
    const bytes = lines.reduce((sum, [, , text]) => sum + bytesOf(text), 0);
    if (undecoded || piece?.chunk !== 0 || piece.bytes + bytes > LOG_CHUNK_BYTES_MAX) {
      return { chunk: chunk + 1, line };
    }
    piece.lines.unshift(...lines);
    piece.first -= lines.length;
    piece.bytes += bytes;
    return { chunk, line };
  }
}

function bytesOf(text: string): number {
  return Buffer.byteLength(text) + LOG_LINE_BYTES;
}

function isWritten({ written, lines }: Piece): boolean {
  return written === lines.length;
}
