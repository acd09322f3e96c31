/**
 * The order in which things have happened in the engine. It says only when, never what follows from
 * it: the model takes from it the choices that the rules leave open.
 */

import { fieldsIn } from "../../../src/base/values/json.ts";
import type { WatchBatch } from "../../../src/store/store.ts";
import { UNDO } from "../../../src/task/records/current.ts";
import { isFinal } from "../../../src/task/records/state.ts";
import type { StateRecord } from "../../../src/task/records/state-record.ts";
import { ownKey } from "../../../src/task/steps/forgotten-steps.ts";
import type { RaceRecord } from "../../../src/task/steps/step-record.ts";
import { Workflow } from "../../../src/worker/steps/engine/workflow.ts";

/**
 * What has happened, and to what. Work has the id from its program. A task or a step has a path:
 * `` is the workflow, `/pay` its step, and `/pay!undo` the undo of that.
 */
export type Key = `${Verb} ${string}`;

type Verb =
  /** Seen by the work itself: a try begins, its signal aborts, or it ends. */
  | ("start" | "abort" | "end")
  /** Accepted by the store: a task's states, its cancel, a step's record, and a wait's deadline. */
  | ("taken" | "undoing" | "ended" | "cancel" | "stored" | "deadline")
  /** The commit that begins a new run, and the first take of that run. */
  | ("retry" | "again" | "run")
  /** A handler receives an event. */
  | "deliver"
  /** Done or seen from outside. */
  | ("send" | "answer" | "worker");

export interface Entry {
  readonly key: Key;
  /** Milliseconds since the workflow was enqueued. */
  readonly at: number;
  /** Its place in the order. The entries of one commit share it. */
  readonly order: number;
  /** For a deadline: when it is due. */
  readonly due?: number;
}

interface Clock {
  now(): number;
}

/** The key that a step of this workflow has in the model. */
type PlainKey = (id: string, key: string) => string;

const recorders = new WeakMap<Clock, Recorder>();

// The store does not show when a handler receives the end of a function or a task.
const { deliver } = Workflow.prototype;
Workflow.prototype.deliver = function (this: Workflow, step, event) {
  const { host, journal } = this;
  const { result } = journal.get(step.key)?.record ?? {};
  const race = step.kind === "race" ? ` race ${(result as RaceRecord).winner}` : "";
  const signal = step.kind === "signal" && result !== undefined ? " signal" : "";
  const { clock } = host.runtime;
  const hasHeard = host.cancel !== undefined;
  // This comes directly before the turn in which the handler gets it.
  clock.nextTurn(() => {
    const recorder = this.isClosed ? undefined : recorders.get(clock);
    if (!recorder || recorder.deadWorkers.has(host.attempt.state.worker)) return;
    const path = recorder.pathOf(host.attempt.id, step.kind === "race" ? undefined : step.key);
    recorder.note(`deliver ${path}${race}${signal}`);
    if (!hasHeard) recorder.hasNotHeard(recorder.pathOf(host.attempt.id));
  });
  return deliver.call(this, step, event);
};

/** Notes what happens in one world. */
export class Recorder {
  readonly entries: Entry[] = [];
  /** A line for each pause with `REPLAY_DIVERGED`. */
  readonly divergences: string[] = [];
  /** Their code goes on in memory, which a killed process would not. */
  readonly deadWorkers = new Set<string | undefined>();
  readonly #clock: Clock;
  readonly #began: number;
  readonly #plainKey: PlainKey;
  /** Called in the commit by which the workflow is retried. */
  onRetry = (): void => {};
  #order = 0;
  #hasEnded = false;
  /** The cancels of running tasks. */
  readonly #requests = new Map<string, Entry>();
  /** The rounds of workflows by id, and the paths of those whose new run has not been taken yet. */
  readonly #rounds = new Map<string, number>();
  readonly #renewed = new Set<string>();

  constructor(clock: Clock, plainKey: PlainKey) {
    this.#plainKey = plainKey;
    this.#clock = clock;
    this.#began = clock.now();
    recorders.set(clock, this);
  }

  pathOf(id: string, step?: string): string {
    const parts = [...id.split("/"), ...(step === undefined ? [] : [step])];
    const plain = (key: string, at: number) => this.#plainKey(parts.slice(0, at).join("/"), key);
    return parts.map((key, at) => (at === 0 ? "" : `/${ownKey(plain(key, at))}`)).join("");
  }

  note(key: Key): void {
    this.#order += 1;
    this.#add(key);
  }

  /** A cancel takes effect when the worker hears of it, which must be in the same millisecond. */
  hasNotHeard(path: string): void {
    const request = this.#requests.get(path);
    if (request?.at !== this.#clock.now() - this.#began) return;
    this.entries.splice(this.entries.indexOf(request), 1);
    this.#order += 1;
    this.#request(path);
  }

  /** Notes a commit. */
  readonly commit = ({ events }: WatchBatch): void => {
    this.#order += 1;
    for (const event of events) {
      const isWorker = event.type === "put" && /^worker\/\w/.test(event.key);
      if (isWorker && fieldsIn(event.entry.value).handoffs) this.#add("worker handoff");
      const [, id, part] = /^(?:task|step|mail)\/(.*)#(?:\/~race\/)?([^/]*)$/.exec(event.key) ?? [];
      if (event.type !== "put" || id === undefined || part === undefined) continue;
      const read = () => JSON.parse(new TextDecoder().decode(event.entry.value));
      if (!event.key.startsWith("task/")) this.#step(this.pathOf(id, part), read());
      else if (part === "state") this.#state(this.pathOf(id), read());
      else if (part === "spec") this.#spec(id, read());
      else if (part === "cancel") this.#request(this.pathOf(id));
    }
  };

  #request(path: string): void {
    this.#add(`cancel ${path}`);
    this.#requests.set(path, this.entries.at(-1) as Entry);
  }

  #step(path: string, { kind, done, until }: { kind?: string; done?: 1; until?: number }): void {
    const isDeadline = (kind === "time" || kind === "signal") && !done && until !== undefined;
    if (isDeadline) this.#add(`deadline ${path}`, { due: until - this.#began });
    else this.#add(`stored ${path}`);
  }

  #spec(id: string, { round = 1 }: { round?: number }): void {
    if (round > (this.#rounds.get(id) ?? 1)) {
      this.#add(`again ${this.pathOf(id)}`);
      this.#renewed.add(this.pathOf(id));
    }
    this.#rounds.set(id, round);
  }

  #state(path: string, { state, undo, error }: StateRecord): void {
    if (state === "scheduled" && error?.code === "REPLAY_DIVERGED")
      this.divergences.push(`workflow${path} has diverged: ${error.message}`);
    if (path === "" && this.#hasEnded && !isFinal(state)) {
      this.#add("retry ");
      this.#renewed.add(path);
      this.onRetry();
    }
    if (path === "") this.#hasEnded = isFinal(state);
    if (state !== "running") this.#requests.delete(path);
    const isUndoing = undo === UNDO.running && state === "pending";
    // The cancel of a task that is not running is no request: it takes effect in its commit.
    if (state === "cancelled" || isUndoing) this.#add(`cancel ${path}`);
    if (isUndoing) this.#add(`undoing ${path}`);
    if (state === "running" && this.#renewed.delete(path)) this.#add(`run ${path}`);
    if (state === "running") this.#add(`taken ${path}`);
    if (isFinal(state)) this.#add(`ended ${path}`);
  }

  #add(key: Key, more?: { readonly due: number }): void {
    this.entries.push({ key, at: this.#clock.now() - this.#began, order: this.#order, ...more });
  }
}
