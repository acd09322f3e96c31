/**
 * A user of the queue: executes acts from several concurrent callers, each with a journal line
 * before and after.
 */

import type { Chance } from "../../sim/engine/chance.ts";
import { type Act, perform, planAct, type Uses } from "../../sim/world/acts.ts";
import { Ledger } from "../../sim/world/ledger.ts";
import { type SharedLimits, withLimit } from "../../sim/world/limits.ts";
import type { App } from "../../src/app/app.ts";
import { listen } from "../../src/base/events/events.ts";
import type { Clock } from "../../src/base/time/clock.ts";
import { AGENTS, LABELS, type RemoteInput } from "./agents.ts";
import { CALL_LIMIT, type CallInput } from "./calls.ts";
import type { Journal } from "./journal.ts";

/** The queues of every run. Only the last one is purged; tasks in the others must end. */
export const QUEUES = ["a", "b", "bin"] as const;

const CALLERS = 4;
/** The share of tasks that call the service, and how often its limits are changed. */
const CALLS = 0.3;
const CALL_CHANGES = 0.01;
/** The share of tasks for agents, and how many of these end their agent. */
const REMOTE = 0.2;
const ENDS = 0.1;
const PAUSE_MS_MAX = 120;
/** Acts refer to one of this many recent tasks. */
const IDS_MAX = 40;
/** Most waits and watches under way. */
const WAITS_MAX = 200;

/** Options of a {@link Producer}. */
export interface ProducerOptions {
  readonly app: App;
  readonly clock: Clock;
  readonly chance: Chance;
  readonly process: string;
  readonly journal: Journal;
  readonly effects: Journal;
  /** The number of its first order. Numbers are unique among all lives of all producers. */
  readonly firstOrder: number;
  readonly limits: SharedLimits;
}

/** Executes acts until it is told to stop. */
export class Producer {
  readonly #options: ProducerOptions;
  readonly #uses: Uses;
  readonly #over = new AbortController();
  readonly #acts = new Set<Promise<void>>();
  /** Waits and watches, which run in parallel to everything else. */
  readonly #beside = new Set<Promise<void>>();
  /** Waits for the ends of existing tasks. */
  readonly #waits = new Set<Promise<void>>();
  #callers: Promise<unknown> = Promise.resolve();
  #seq = 0;
  /** Acts that follow from earlier ones. */
  readonly #left: Act[] = [];

  constructor(options: ProducerOptions) {
    this.#options = options;
    this.#uses = {
      ...{ queues: QUEUES, crowd: 1_000, orders: options.firstOrder, ids: [], schedules: [] },
    };
  }

  start(): void {
    const callers = Array.from({ length: CALLERS }, () => this.#call());
    this.#callers = Promise.all(callers);
  }

  /**
   * Starts nothing new, and resolves when everything except waits for ends of tasks is finished.
   */
  async quiet(): Promise<void> {
    this.#over.abort();
    await this.#callers;
    await Promise.all(this.#acts);
  }

  /** Resolves when everything is finished; waits end when the app closes. */
  async over(): Promise<void> {
    await Promise.all(this.#beside);
  }

  /** Resolves when all waits for ends of existing tasks were answered. */
  async settled(): Promise<void> {
    await Promise.all(this.#waits);
  }

  async #call(): Promise<void> {
    const { chance, clock } = this.#options;
    while (!this.#over.signal.aborted) {
      const act = this.#left.pop() ?? this.#next();
      if (act.kind === "wait" || act.kind === "watch") this.#wait(act);
      else {
        const doing = this.#begin(act);
        this.#acts.add(doing);
        void doing.finally(() => this.#acts.delete(doing));
        await doing;
      }
      await clock.sleep(chance.between(0, PAUSE_MS_MAX), this.#over.signal).catch(() => {});
    }
  }

  /** Some tasks call a service, and the others may have limits of their own. */
  #next(): Act {
    const { chance, limits } = this.#options;
    const act = this.#plan();
    if (act.kind === "enqueue" && chance.happens(REMOTE)) return remoteOf(act, chance);
    if (act.kind === "enqueue" && chance.happens(CALLS)) return callOf(act, chance);
    if (chance.happens(CALL_CHANGES)) return planCallLimit(chance);
    // A workflow restarts with each of its steps, and some have a thousand.
    if (act.kind === "enqueue" && act.name === "flow") return act;
    const [first, ...more] = withLimit(chance, act, limits);
    this.#left.push(...more);
    return first ?? act;
  }

  #plan(): Act {
    const { chance, clock } = this.#options;
    const act = planAct(chance, this.#uses);
    const { ids } = this.#uses;
    ids.splice(0, Math.max(0, ids.length - IDS_MAX));
    if (act.kind === "purge") return { ...act, queue: "bin" };
    if (act.kind !== "enqueue" || act.options.id === undefined) return act;
    // An id that other producers use at the same time.
    const shared = `shared-${Math.floor(clock.monotonic() / 500)}`;
    if (!chance.happens(0.1)) return act;
    ids.push(shared);
    return { ...act, options: { ...act.options, id: shared } };
  }

  #wait(act: Act & { kind: "wait" | "watch" }): void {
    if (this.#beside.size >= WAITS_MAX) return;
    const waiting = this.#begin(act).finally(() => {
      this.#beside.delete(waiting);
      this.#waits.delete(waiting);
    });
    this.#beside.add(waiting);
    if (act.kind === "wait" && act.since !== undefined) this.#waits.add(waiting);
  }

  async #begin(act: Act): Promise<void> {
    const { app, clock, process, journal, effects } = this.#options;
    const ledger = new Ledger();
    // The store is compacted during a run, which clients do not know.
    ledger.isCompacted = () => true;
    ledger.onRun = ({ id, attempt, fence, startedAt }) => {
      const run = { id, attempt, fence, process, startedAt };
      effects.write({ kind: "run", at: startedAt, wall: Date.now(), run, byHand: true });
    };
    this.#seq += 1;
    const seq = this.#seq;
    journal.write({ kind: "act", at: clock.monotonic(), seq, act });
    const also = (more: Act) => {
      if (more.kind !== "wait") return;
      // A throttle may name a task that was removed; only a created task certainly exists.
      const created = ledger.orders.some(({ answer }) => answer.kind === "created");
      this.#wait(created ? more : { kind: "wait", id: more.id });
    };
    const refusals: string[] = [];
    const note = (what: string) => refusals.push(what);
    const stopListening = listen("etask:store:resolving", () => {
      for (const order of ledger.orders) order.resent = true;
    });
    try {
      await perform(act, { app, clock, process, ledger, also, note });
    } catch (error) {
      const what = error instanceof Error ? (error.stack ?? error.message) : String(error);
      journal.write({ kind: "broken", at: clock.monotonic(), what: `${act.kind}: ${what}` });
    }
    stopListening();
    const { orders, waits, sightings } = ledger;
    const error = refusals.find((what) => what.startsWith(`${act.kind}: `));
    const line = { at: clock.monotonic(), seq, doings: { orders, waits, sightings } };
    journal.write({ kind: "done", ...line, ...(error === undefined ? {} : { error }) });
  }
}

function callOf(act: Act & { kind: "enqueue" }, chance: Chance): Act {
  const input: CallInput = {
    ...{ n: act.input.n, moves: [], key: chance.pick(["x", "y"]) },
    ...{ ms: chance.between(100, 800), deaf: false },
    ...(chance.happens(0.1) && { ms: chance.between(2_000, 4_000), deaf: chance.happens(0.7) }),
  };
  return { ...act, name: "call", input };
}

/**
 * Most tasks name their agent. Those that accept any agent end before their worker can be
 * considered dead: after that, they may legitimately run twice at once.
 */
function remoteOf(act: Act & { kind: "enqueue" }, chance: Chance): Act {
  const { n, moves } = act.input;
  const input: RemoteInput = chance.happens(0.3)
    ? { n, moves, agent: { labels: LABELS }, ms: chance.between(50, 800), deaf: false }
    : {
        ...{ n, moves, agent: chance.pick(AGENTS), ms: chance.between(50, 800), deaf: false },
        ...(chance.happens(0.1) && { ms: chance.between(1_000, 3_000), deaf: true }),
        ...(chance.happens(ENDS) && { ends: chance.pick(["SIGTERM", "SIGKILL"]) }),
      };
  return {
    ...act,
    name: chance.happens(0.3) ? "format" : "remote",
    input,
  };
}

/** Never more than the service tolerates. */
function planCallLimit(chance: Chance): Act {
  return chance.pick<Act>([
    {
      kind: "set limit",
      limit: "call",
      options: { running: 1 + chance.below(CALL_LIMIT.running) },
    },
    { kind: "set limit", limit: "call", options: { running: CALL_LIMIT.running } },
    { kind: "pause limit", limit: "call", options: { for: chance.below(2_000) + 1 } },
    { kind: "resume limit", limit: "call", options: {} },
  ]);
}
