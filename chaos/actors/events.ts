/**
 * The part of a worker or producer that uses events and digests (`sim/events`). They need layout 4,
 * so it is an app of its own, which opens as soon as the store has that layout.
 */
import pg from "pg";
import { chanceFor } from "../../sim/engine/chance.ts";
import { EventCaller, type Transact } from "../../sim/events/caller.ts";
import type { Note } from "../../sim/events/notes.ts";
import { defineEventTasks, EVENTS_QUEUE } from "../../sim/events/tasks.ts";
import { type App, createApp } from "../../src/app/app.ts";
import { isEtaskError } from "../../src/base/errors.ts";
import type { Clock } from "../../src/base/time/clock.ts";
import type { Store } from "../../src/store/store.ts";
import { aroundFor } from "./handlers.ts";
import type { Journal } from "./journal.ts";
import type { Setup } from "./program.ts";

/** Options of an {@link EventUser}. */
export interface EventUserOptions {
  readonly setup: Setup;
  readonly store: Store;
  readonly clock: Clock;
  readonly journal: Journal;
  readonly effects: Journal;
  /** Reports an error that etask must never throw. */
  broken(what: string, error: unknown): void;
}

const RETRY_MS = 1_000;
const PACE_MS = 300;
const SQL_MS_MAX = 5_000;

/** Runs the tasks in a worker, and makes the calls in a producer. */
export class EventUser {
  readonly #options: EventUserOptions;
  readonly #closing = new AbortController();
  readonly #opening: Promise<void>;
  #app: App | undefined;
  #caller: EventCaller | undefined;
  #isQuiet = false;

  constructor(options: EventUserOptions) {
    this.#options = options;
    this.#opening = this.#keepOpening();
  }

  /** Starts no more calls, and resolves when they have returned. */
  async quiet(): Promise<void> {
    this.#isQuiet = true;
    await this.#caller?.quiet();
  }

  async close(): Promise<void> {
    this.#closing.abort();
    await this.#opening;
    await this.#app?.close();
  }

  async #keepOpening(): Promise<void> {
    const { clock, broken } = this.#options;
    const { signal } = this.#closing;
    while (!signal.aborted) {
      try {
        return await this.#open();
      } catch (error) {
        if (!isEtaskError(error)) broken("the app for events cannot start", error);
        await this.#app?.close().catch(() => {});
      }
      await clock.sleep(RETRY_MS, signal).catch(() => {});
    }
  }

  async #open(): Promise<void> {
    const { setup, store, clock, journal, effects, broken } = this.#options;
    const { name, role, seed, firstOrder } = setup;
    const chance = chanceFor(seed, `${name} events`);
    const note = (entry: Note) => journal.write({ kind: "note", note: entry });
    const around = aroundFor(name, clock, effects);
    const tasks = defineEventTasks({ clock, chance, around, note });
    this.#app = await createApp({ store, tasks: tasks.tasks, clock, beat: false, logger: false });
    if (role.kind === "worker") {
      await this.#app.createWorker({ ...role.options, queues: [EVENTS_QUEUE] }).start();
    } else if (!this.#isQuiet) {
      const transact = setup.store.startsWith("postgres") ? transactOn(setup.store) : undefined;
      const pace = { seed, firstCall: firstOrder, paceMs: PACE_MS };
      this.#caller = new EventCaller({ tasks, clock, chance, note, broken, transact, ...pace });
    }
  }
}

/** Each transaction has a connection of its own, with the faults of the process's other ones. */
function transactOn(store: string): Transact {
  const url = new URL(store);
  // P1 counts the connections that have the name of a process.
  url.searchParams.delete("application_name");
  return async (work, commits) => {
    const tx = new pg.Client({
      connectionString: url.href,
      connectionTimeoutMillis: SQL_MS_MAX,
      query_timeout: SQL_MS_MAX,
      idle_in_transaction_session_timeout: SQL_MS_MAX,
    });
    tx.on("error", () => {});
    try {
      await tx.connect();
      await tx.query("begin");
      await work(tx);
      await tx.query(commits ? "commit" : "rollback");
    } finally {
      // A half-open connection never confirms its end.
      tx.end().catch(() => {});
    }
  };
}
