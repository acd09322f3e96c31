/**
 * Writes the log of one attempt without delaying its handler.
 *
 * Lines are collected in pieces, each for one slot of the task's ring of {@link LOG_SLOTS}. A piece
 * keeps growing after it was written, until it is full and the next one starts. At most every
 * {@link PERIOD_MS}, all changed pieces are written in one part, guarded by the attempt's fence;
 * the rest is written with the outcome. Memory holds no more pieces than the ring has slots,
 * however much a handler logs: lines dropped before they were written would have been overwritten
 * anyway.
 *
 * If the task has a log already, the attempt reads it before its first write and continues it.
 * While the store is away, the pieces wait for the next period. If the store refuses a write, the
 * attempt has lost its task, and nothing more is written. If the process dies, the lines of the
 * last period are lost.
 */

import type { Runtime } from "../../base/async/loop.ts";
import type { CancelTimer } from "../../base/time/clock.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { put, type Write } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { attemptHolds, type HeldAttempt } from "../../task/attempts/attempt.ts";
import {
  LOG_CHUNK_BYTES_MAX,
  LOG_LINE_BYTES,
  lastLogLines,
  readLogRecords,
} from "../../task/attempts/log.ts";
import type { Coder } from "../../task/codec/coder.ts";
import { decodingStore } from "../../task/codec/decoding-store.ts";
import { LOG_SLOTS, logKey } from "../../task/keys/log-keys.ts";
import { encodeRecord, type LogRecord } from "../../task/records/records.ts";

const PERIOD_MS = 500;
/** More lines than the whole ring can hold. */
const LINES_MAX = Math.ceil((LOG_SLOTS * LOG_CHUNK_BYTES_MAX) / LOG_LINE_BYTES) + LOG_SLOTS;

interface Piece {
  readonly chunk: number;
  first: number;
  readonly lines: (readonly [at: number, attempt: number, text: string])[];
  bytes: number;
  /** Number of lines that are known to be in the store. */
  written: number;
}

/** Dependencies of a {@link LogWriter}. */
export interface LogDeps {
  readonly store: Store;
  readonly coder: Coder;
  readonly runtime: Runtime;
  /** Aborts when the rest of the log can be given up. */
  readonly giveUp: AbortSignal;
  /** Called when the store refused a write because the attempt has lost its task. */
  stale(): void;
  /** What a replay or an agent's next caller need not log again, given all lines so far. */
  counts(): { readonly told: LogRecord["told"]; readonly relayed: LogRecord["relayed"] };
}

/** Writes the log of one attempt. */
export class LogWriter {
  readonly #deps: LogDeps;
  readonly #held: HeldAttempt;
  #pieces: Piece[] = [];
  /** The read, in flight, of earlier attempts' log; until it ends, lines are numbered from 0. */
  #reading: Promise<void> | undefined;
  #before: { readonly chunk: number; readonly line: number } | undefined;
  #writing = false;
  #cancelTimer: CancelTimer | undefined;
  #closed = false;

  constructor(deps: LogDeps, held: HeldAttempt) {
    this.#deps = deps;
    this.#held = held;
    if (!held.attempt.state.logged) this.#before = { chunk: 0, line: 0 };
  }

  /** Adds text of one or more lines; see `TaskContext.log`. */
  add(text: string): void {
    if (this.#closed) return;
    const at = this.#deps.runtime.clock.now();
    const { before, lines } = lastLogLines(text, LINES_MAX);
    if (before > 0) this.#begin(before);
    for (const line of lines) this.#append(at, line);
    this.#arm();
  }

  /** Writes the last piece again, because `told` has changed. */
  touch(): void {
    const last = this.#pieces.at(-1);
    if (!last) return;
    last.written = -1;
    this.#arm();
  }

  /** Stops writing. Returns the writes that the outcome must include. */
  async close(): Promise<readonly Write[]> {
    this.#closed = true;
    this.#cancelTimer?.();
    if (this.#pieces.every(isWritten)) return [];
    await this.#findEnd();
    return this.#pieces.filter((piece) => !isWritten(piece)).map((piece) => this.#write(piece));
  }

  #append(at: number, text: string): void {
    const bytes = bytesOf(text);
    let piece = this.#pieces.at(-1);
    if (!piece || piece.bytes + bytes > LOG_CHUNK_BYTES_MAX) piece = this.#begin();
    piece.lines.push([at, this.#held.attempt.state.attempt, text]);
    piece.bytes += bytes;
  }

  /** Starts a piece, after `skipped` lines that do not fit into the ring. */
  #begin(skipped = 0): Piece {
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

  #arm(): void {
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
    if (!this.#pieces.every(isWritten)) this.#arm();
  }

  async #commit(): Promise<void> {
    const changed = this.#pieces.filter((piece) => !isWritten(piece));
    const lengths = changed.map(({ lines }) => lines.length);
    const writes = changed.map((piece) => this.#write(piece));
    const { attempt } = this.#held;
    const part = { guards: [attemptHolds(attempt)], writes };
    const [result] = await this.#deps.store.commit([part]);
    if (result?.applied) {
      for (const [index, piece] of changed.entries()) piece.written = lengths[index] ?? 0;
    } else if (!this.#closed && (await this.#held.lostBy(attempt))) {
      this.#closed = true;
      this.#deps.stale();
    }
  }

  #write({ chunk, first, lines }: Piece): Write {
    const before = this.#before ?? { chunk: 0, line: 0 };
    const { told, relayed } = this.#deps.counts();
    const position = { chunk: before.chunk + chunk, first: before.line + first };
    const record: LogRecord = {
      ...position,
      lines,
      ...(told && { told }),
      ...(relayed && { relayed }),
    };
    return put(logKey(this.#held.attempt.id, record.chunk), encodeRecord(record));
  }

  /** Finds out where the log of earlier attempts ends. */
  #findEnd(): Promise<void> {
    if (this.#before) return Promise.resolve();
    this.#reading ??= this.#read().finally(() => {
      this.#reading = undefined;
    });
    return this.#reading;
  }

  async #read(): Promise<void> {
    const { store, coder, runtime, giveUp } = this.#deps;
    const read = () => readLogRecords(decodingStore(store, coder), this.#held.attempt.id);
    const last = (await untilAnswered(read, runtime, giveUp)).at(-1);
    this.#before = last ? this.#continue(last) : { chunk: 0, line: 0 };
  }

  /** Merges the last piece of earlier attempts into the first one here, if it fits. */
  #continue({ chunk, first, lines, texts: undecoded }: LogRecord): { chunk: number; line: number } {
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
