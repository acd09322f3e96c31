/** What the handlers of sagas and their operators know. */
import type { Revision } from "../../src/store/store.ts";
import type { SagaInvariant } from "../oracle/finding.ts";

/** A handler has got an idempotency key, or the token of a callback. */
export interface Work {
  readonly id: string;
  readonly fence: Revision;
  /** The name of the step; absent for the key of the task itself. */
  readonly step?: string;
  readonly kind: "work" | "undo" | "token";
  readonly key: string;
}

/** An operation under way. A process makes one at a time, so its commits belong to that one. */
export interface Call {
  readonly id: string;
  readonly operation: { readonly kind: string };
  /** Whether it has met a restore, or missed the answer to a commit that may have been applied. */
  isUnsure(): boolean;
  /** Called after each of its commits. */
  committed(): void;
}

/** How an operation has ended for its caller. */
export interface Answer {
  /** The code of its error. */
  readonly refusal: string | undefined;
  readonly ms: number;
}

/** Records what they know, and tells the checks. */
export class Diary {
  /** By process. */
  readonly calls = new Map<string, Call>();
  /** The tokens of callbacks, by the id of the topmost task. */
  readonly tokens = new Map<string, string[]>();
  /** The tokens that a caller has completed. */
  readonly completed = new Set<string>();
  /** The attempts whose handler has returned `again`, as `id@fence`. */
  readonly loops = new Set<string>();
  /** The workflows in which a repeated name was rightly refused, and nobody has reacted to that. */
  readonly refused = new Set<string>();
  /** How often each kind of operation has taken effect. */
  readonly played = new Map<string, number>();
  readonly #tries = new Map<string, number>();

  onWork: (work: Work) => void = () => {};
  onAnswer: (call: Call, answer: Answer) => void = () => {};
  /** Called when a handler or a caller sees something that the manual rules out. */
  onWrong: (invariant: SagaInvariant, subject: string, what: string) => void = () => {};
  /** Identifies the run to which an attempt belongs. */
  runOf: (id: string, fence: Revision) => string = () => "";

  /** The own key of a step in an attempt. It is its name, unless the world repeats names. */
  keyOfStep: (id: string, fence: Revision, step: string) => string = (_id, _fence, step) => step;

  /** When a task last began a new run. */
  newRunOf: (id: string) => Revision | undefined = () => undefined;

  /** The old tasks for which a new run waits, if every read shows the present. */
  awaitedBy: (id: string) => readonly string[] = () => [];

  count(what: string): void {
    this.played.set(what, (this.played.get(what) ?? 0) + 1);
  }

  /** Counts a try of a function; returns the number of earlier ones. */
  tried(what: string): number {
    const count = this.#tries.get(what) ?? 0;
    this.#tries.set(what, count + 1);
    return count;
  }
}
