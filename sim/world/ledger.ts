/** What the processes themselves know: their requests, the answers, and their handler calls. */

import type { Revision } from "../../src/store/store.ts";
import { StoreError } from "../../src/store/store-errors.ts";
import type { ProcessLink } from "../network/process-link.ts";
import type { Uses } from "../repeats/uses.ts";
import { Diary } from "../sagas/diary.ts";

/** A request to create a task. `n` is in its input, so the task can be identified. */
export interface Order {
  readonly n: number;
  /** Virtual time at which it was first sent. */
  readonly sentAt: number;
  /** Set by chaos runs: its process sent a commit again meanwhile, after a lost answer. */
  resent?: true;
  answer:
    | { readonly kind: "waiting" | "unknown" }
    | { readonly kind: "refused"; readonly code?: string }
    | { readonly kind: "created" | "joined"; readonly id: string };
}

/** One call of a handler. */
export interface Run {
  readonly id: string;
  readonly attempt: number;
  readonly fence: Revision;
  readonly process: string;
  readonly startedAt: number;
  /** Its input at the start. */
  readonly given?: Readonly<{
    n: number;
    moves: readonly string[];
    spoilt?: boolean;
    realCost?: number;
  }>;
  /** There was no handler: somebody has taken the task by hand. */
  readonly byHand?: true;
  over: boolean;
  /** As JSON; `undefined` until the handler has returned. */
  result: string | undefined;
}

/** A wait for the end of a task. */
export interface Wait {
  readonly id: string;
  readonly process: string;
  readonly from: number;
  /** Whether the handle comes from an enqueue, so that the task must exist. */
  readonly exists: boolean;
  outcome: string | undefined;
}

/** The changes seen by one watch of all tasks. */
export interface Sighting {
  readonly process: string;
  /** The revision after which the watch began. */
  readonly from: Revision;
  readonly seen: {
    readonly revision: Revision;
    readonly id: string;
    readonly kind: string;
    readonly state: string | undefined;
    /** Whether that revision had been compacted by then. */
    readonly compacted: boolean;
  }[];
}

/** Records what processes know. */
export class Ledger {
  readonly diary: Diary = new Diary();
  readonly orders: Order[] = [];
  readonly runs: Run[] = [];
  readonly waits: Wait[] = [];
  readonly sightings: Sighting[] = [];
  /** Tasks that a client asked to remove. */
  readonly removed = new Set<string>();
  /** Replaced tasks whose successors a client asked to release. */
  readonly released = new Set<string>();
  /** Queues that a client asked to purge. */
  readonly purged = new Set<string>();
  /** Tasks that a client asked to move. */
  readonly moved = new Set<string>();
  /**
   * The manual retries that are under way, or whose commits may still arrive. A storm is judged
   * afterwards, so it has all of them, each with the times of its call and of its answer.
   */
  readonly retries = new Set<{ readonly id: string; from?: number; until?: number }>();
  /** The handler calls of each task, in order. */
  readonly runsOf = new Map<string, Run[]>();

  /** Whether the history at a revision was compacted. */
  isCompacted: (revision: Revision) => boolean = () => false;
  /** The link of a process, in a world with restores. */
  linkOf: (process: string) => ProcessLink | undefined = () => undefined;
  /** By task id and fence, whether all that an attempt has learnt is kept. */
  readonly #spans = new Map<string, () => boolean>();
  /** What handlers with steps were told: the longest story among all attempts. */
  readonly #told = new Map<string, { what: string; isAfterCancel: boolean }[]>();

  /** Set in a world whose workflows repeat names. */
  uses: Uses | undefined;

  /** The steps for which an attempt waits together, by task id and fence. */
  readonly together = new Map<string, readonly string[]>();

  /** Called when an attempt was told something else than an earlier one. */
  onOtherwise: (key: string, what: string, isAfterCancel: boolean) => void = () => {};
  /** Whether a task has been asked to stop. */
  isCancelled: (id: string) => boolean = () => false;
  /** Called for each handler call. */
  onRun: (run: Run) => void = () => {};

  /** Records a manual retry, which may end the backoffs of the task's steps. */
  async retrying<T>(id: string, call: Promise<T>): Promise<T> {
    const retry = { id };
    this.retries.add(retry);
    const answer = await call.catch((error: unknown) => error);
    if (!(answer instanceof StoreError)) this.retries.delete(retry);
    return call;
  }

  /**
   * Records what a handler with steps requests and is told; `key` is common to all its attempts.
   */
  hears(key: string, fence: Revision): (what: string, together?: readonly string[]) => void {
    const known = this.#told.get(key) ?? [];
    this.#told.set(key, known);
    const id = key.slice(0, key.indexOf("#"));
    const attempt = `${id}@${fence}`;
    const isKept = this.#spans.get(attempt);
    let at = 0;
    return (what, together = []) => {
      this.together.set(attempt, together);
      if (isKept?.() === false) return;
      const before = known[at];
      if (before === undefined) known.push({ what, isAfterCancel: this.isCancelled(id) });
      else if (before.what !== what) {
        this.onOtherwise(
          key,
          `attempt ${fence} heard "${what}" where "${before.what}" was heard before`,
          before.isAfterCancel,
        );
      }
      at += 1;
    };
  }

  /**
   * A task was removed. A new one with the same id, or one from a late request, has a new story.
   */
  forget(id: string): void {
    for (const key of this.#told.keys()) if (key.startsWith(`${id}#`)) this.#told.delete(key);
  }

  /** The handler's last start in an attempt. An attempt that was continued has several. */
  lastRun(id: string, fence: number): Run | undefined {
    return this.runsOf.get(id)?.findLast((run) => run.fence === fence);
  }

  /** Returns a function that tells whether all that a process has learnt since now is kept. */
  span(process: string): () => boolean {
    return this.linkOf(process)?.span() ?? (() => true);
  }

  /** Whether all that an attempt has learnt so far is kept. */
  isKept(id: string, fence: Revision): boolean {
    return this.#spans.get(`${id}@${fence}`)?.() !== false;
  }

  /** Records a call of a handler, unless its take is lost in a restore. */
  begin(run: Omit<Run, "over" | "result">): Run {
    const begun: Run = { ...run, over: false, result: undefined };
    const link = this.linkOf(run.process);
    if (link) this.#spans.set(`${run.id}@${run.fence}`, link.span());
    if (link?.isLost(run.fence)) return begun;
    this.runs.push(begun);
    const runs = this.runsOf.get(run.id);
    if (runs) runs.push(begun);
    else this.runsOf.set(run.id, [begun]);
    this.onRun(begun);
    return begun;
  }
}
