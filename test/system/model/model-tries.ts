/** Rule 5: the tries of one function or task, from the first to the stored outcome. */

import type { Agenda } from "./agenda.ts";
import type { Try, TryOptions } from "./api.ts";
import { type Outcome, outcomeOf, Snooze } from "./model-work.ts";
import type { Key } from "./record.ts";

/** Tells work to stop. */
export interface Stop extends AbortController {
  /** Other workers may start its tasks until then, since they have yet to hear of it. */
  heardBy?: number;
}

/** What runs, and where. */
export interface Site {
  /** The id of the work in the record, and that of its step. */
  readonly label: string;
  readonly id: string;
  readonly work: (one: Try) => unknown;
  readonly stop: Stop;
  /** The commit that stores how it has ended. An input of a chunk has none. */
  readonly stored?: Key | undefined;
  /** Its step's work that is starting, running or being stored. */
  readonly busy: Set<Tries>;
  /** Set for a function, which runs in the worker of its workflow. */
  readonly home?: Home;
  /** While this holds, a try need not start. If it does not, `onHold` is called. */
  readonly mayHold?: () => boolean;
  readonly onHold?: (resume: () => void) => void;
  readonly onStart?: (isFurther: boolean) => void;
  /** It has snoozed before a manual retry. */
  readonly snoozedUntil?: number | undefined;
  /** The end of the `totalTimeout`. A try that would be due after it is not waited for. */
  readonly deadline?: number | undefined;
}

/** What a function needs to know of its workflow. */
export interface Home {
  /** The functions that are running, or whose outcomes are being stored. */
  readonly running: Set<Tries>;
  /** Whether an outcome can no longer be stored, and whether it need not be. */
  isGone(): boolean;
  mayDrop(): boolean;
  /** A try has left a record, perhaps of a snooze until then. */
  onTried?(snoozedUntil: number | undefined): void;
}

/**
 * Calls the work until it succeeds or has no tries left. Once it is stopped, the running try is
 * told so and no other starts; `end` still hears of a result.
 */
export class Tries {
  readonly #agenda: Agenda;
  readonly #site: Site;
  readonly #options: TryOptions;
  readonly #end: (outcome: Outcome) => void;
  /** The try that is next or running. `isFurther`: it follows a failure or a snooze. */
  #next: { readonly attempt: number; readonly due: number; readonly isFurther: boolean };
  #state: "waiting" | "running" | "storing" | "idle" | "ended" = "idle";
  #try = new AbortController();
  #callOffs: (() => void)[] = [];

  constructor(agenda: Agenda, site: Site, options: TryOptions, end: (outcome: Outcome) => void) {
    [this.#agenda, this.#site, this.#options, this.#end] = [agenda, site, options, end];
    const { snoozedUntil } = site;
    this.#next = { attempt: 1, due: snoozedUntil ?? 0, isFurther: snoozedUntil !== undefined };
    site.stop.signal.addEventListener("abort", () => this.#onStop());
    this.#schedule();
  }

  /** Rule 2: its first try has yet to start. */
  get isStarting(): boolean {
    return this.#state === "waiting" && !this.#next.isFurther;
  }

  /** Its worker dies: the try leaves no trace, and begins again on the next one. */
  lose(): void {
    this.#agenda.drop(this.#try.signal);
    this.#enter("idle");
    this.#schedule();
  }

  /** What has stopped it is not stored, so a replay may start it before it is stopped again. */
  mayRestart(): void {
    if (this.#state === "idle") this.#schedule(true);
  }

  #enter(state: "waiting" | "running" | "storing" | "idle" | "ended"): void {
    const { busy, home } = this.#site;
    this.#state = state;
    for (const callOff of this.#callOffs.splice(0)) callOff();
    const isRunning = state === "running" || state === "storing";
    busy[isRunning || state === "waiting" ? "add" : "delete"](this);
    home?.running[isRunning ? "add" : "delete"](this);
  }

  #schedule(isRestart = false): void {
    const agenda = this.#agenda;
    const { label, stop, home, mayHold, onHold } = this.#site;
    const ms = Math.max(0, this.#next.due - agenda.now);
    const timing = { ms, needsWorker: home !== undefined || !this.#next.isFurther };
    if (stop.signal.aborted) {
      const at = agenda.find(`start ${label}`, timing)?.at ?? Number.POSITIVE_INFINITY;
      const limit = isRestart ? agenda.now + agenda.delay : home ? -1 : (stop.heardBy ?? -1);
      if (at > limit) return;
    }
    const otherwise = () => {
      this.#enter("idle");
      onHold?.(() => this.#schedule());
    };
    this.#enter("waiting");
    const held = { ...timing, unless: () => mayHold?.() === true, otherwise };
    this.#callOffs.push(agenda.expect(`start ${label}`, held, () => this.#start()));
  }

  #onStop(): void {
    if (this.#state === "running") this.#abort({ needsWorker: true, mayPrecede: true });
    if (this.#state !== "waiting") return;
    this.#enter("idle");
    this.#schedule();
  }

  #abort(timing: { ms?: number; needsWorker?: boolean; mayPrecede?: boolean }): void {
    const own = this.#try;
    const unless = () => own.signal.aborted;
    const tell = () => own.abort();
    if (unless()) return;
    const callOff = this.#agenda.expect(`abort ${this.#site.label}`, { ...timing, unless }, tell);
    this.#callOffs.push(callOff);
    // A try is aborted once, so a later entry belongs to another try.
    own.signal.addEventListener("abort", callOff);
  }

  #start(): void {
    const { id, work, stop, home, onStart } = this.#site;
    const { timeout } = this.#options;
    const limits =
      typeof timeout === "number" ? { soft: timeout, hard: timeout + 10_000 } : timeout;
    const own = new AbortController();
    const finish = (outcome: Outcome) => {
      if (own === this.#try && this.#state === "running") this.#store(outcome);
    };
    this.#try = own;
    this.#enter("running");
    onStart?.(this.#next.isFurther);
    if (home) this.#agenda.mortal.add(own.signal);
    else if (this.#agenda.now > (stop.heardBy ?? Number.POSITIVE_INFINITY))
      this.#agenda.violate(`${this.#site.label} has started after it was barred`);
    if (limits) {
      const giveUp = () => finish({ error: new Error("timeout") });
      this.#abort({ ms: limits.soft });
      this.#callOffs.push(this.#agenda.after(limits.hard, giveUp));
    }
    if (stop.signal.aborted) this.#onStop();
    const { attempt } = this.#next;
    void outcomeOf(() => work({ id, attempt, signal: own.signal })).then(finish);
  }

  #store(outcome: Outcome): void {
    const agenda = this.#agenda;
    const { stop, home, stored, deadline = Number.POSITIVE_INFINITY } = this.#site;
    const { retry } = this.#options;
    const { attempt } = this.#next;
    const snooze = "value" in outcome && outcome.value instanceof Snooze && outcome.value;
    const hasResult = "value" in outcome && !snooze;
    const due = agenda.now + (snooze ? snooze.ms : (retry?.delay ?? 0));
    const isRetried = !hasResult && retry && attempt < retry.attempts && due < deadline;
    const goOn = () => {
      const isOver = hasResult || !(stop.signal.aborted || snooze || isRetried);
      this.#enter(isOver ? "ended" : "idle");
      if (!stop.signal.aborted) home?.onTried?.(snooze ? due : undefined);
      if (isOver) return this.#end(outcome);
      if (!snooze && !isRetried) return;
      if (stop.signal.aborted && home) return;
      this.#next = { attempt: snooze ? attempt : attempt + 1, due, isFurther: true };
      this.#schedule();
    };
    const isStored = home ? !snooze && (hasResult || !stop.signal.aborted) : !snooze && !isRetried;
    const timing = {
      needsWorker: home !== undefined,
      unless: () => home?.mayDrop() === true || (!hasResult && stop.signal.aborted),
      otherwise: () => this.#enter("idle"),
    };
    if (home?.isGone()) this.#enter("idle");
    else if (stored && isStored) {
      this.#enter("storing");
      this.#callOffs.push(agenda.expect(stored, timing, goOn));
    } else goOn();
  }
}
