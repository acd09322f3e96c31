/**
 * The journals of a run's processes, one JSON object per line, which outlive the processes.
 *
 * Operations are recorded when they start and when they end; the outcome of one without an end is
 * unknown. Moves of handlers are also synced to disk before the handler continues. A killed process
 * may leave an incomplete last line, which readers ignore.
 */
import { closeSync, fdatasyncSync, openSync, readFileSync, writeSync } from "node:fs";
import type { Note } from "../../sim/events/notes.ts";
import type { Act } from "../../sim/world/acts.ts";
import type { Order, Run, Sighting, Wait } from "../../sim/world/ledger.ts";
import type { StoreOp } from "../linear/store-op.ts";
import type { KeyUse } from "./reruns/workflows.ts";

/** What one act has left in its ledger. */
export interface Doings {
  readonly orders: readonly Order[];
  readonly waits: readonly Wait[];
  readonly sightings: readonly Sighting[];
}

/** A line of a journal. `at` is monotonic time, which all processes share. */
export type Line =
  | { readonly kind: "act"; readonly at: number; readonly seq: number; readonly act: Act }
  | {
      readonly kind: "done";
      readonly at: number;
      readonly seq: number;
      readonly doings: Doings;
      readonly error?: string;
    }
  | {
      readonly kind: "run";
      readonly at: number;
      readonly run: Pick<Run, "id" | "attempt" | "fence" | "process" | "startedAt">;
      /** The task was taken by hand. */
      readonly byHand?: true;
      /** The machine's wall time. */
      readonly wall: number;
    }
  | {
      readonly kind: "ran";
      readonly at: number;
      readonly id: string;
      readonly fence: number;
      readonly result?: string;
    }
  /** What an attempt with steps requested or was told. */
  | {
      readonly kind: "told";
      readonly key: string;
      readonly fence: number;
      readonly what: string;
    }
  /** Of a caller or a handler of events and digests. */
  | { readonly kind: "note"; readonly note: Note }
  | { readonly kind: "key"; readonly use: KeyUse }
  | { readonly kind: "event"; readonly at: number; readonly name: string; readonly what: object }
  | { readonly kind: "broken"; readonly at: number; readonly what: string }
  /** A client is about to commit; an `op` line follows unless nothing was applied. */
  | { readonly kind: "asked"; readonly op: StoreOp }
  | { readonly kind: "op"; readonly op: StoreOp }
  | { readonly kind: "watch"; readonly session: number; readonly after: number }
  | {
      readonly kind: "batch";
      readonly session: number;
      readonly revision: number;
      readonly events: readonly SeenEvent[];
    };

/** An event of a watch; `value` is the text that was put, or absent for a deletion. */
export interface SeenEvent {
  readonly key: string;
  readonly revision: number;
  readonly value?: string;
}

/** Appends lines to a file. */
export class Journal implements Disposable {
  readonly #file: number;
  readonly #synced: boolean;

  constructor(path: string, { synced }: { readonly synced: boolean }) {
    this.#file = openSync(path, "a");
    this.#synced = synced;
  }

  write(line: Line): void {
    writeSync(this.#file, `${JSON.stringify(line)}\n`);
    if (this.#synced) fdatasyncSync(this.#file);
  }

  [Symbol.dispose](): void {
    closeSync(this.#file);
  }
}

/** All complete lines of a journal. */
export function readJournal(path: string): Line[] {
  const lines = readFileSync(path, "utf8").split("\n");
  lines.pop();
  return lines.map((line) => JSON.parse(line) as Line);
}
