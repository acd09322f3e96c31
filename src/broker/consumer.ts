/**
 * Takes single tasks by id, for consumers that are not a `Worker`.
 *
 * The first take opens a session like a worker's, with a key under `worker/`, so that all tasks
 * return to their queues if this process dies. If the session is lost, so are its tasks
 * (`TakenTask.lost` aborts), and the next take opens a new one.
 */

import { setMaxListeners } from "node:events";
import { hostname } from "node:os";
import type { Runtime } from "../base/async/loop.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { createIdSource, type IdSource } from "../base/time/ids.ts";
import { copyJson } from "../base/values/json.ts";
import { requireNoOptions } from "../base/values/options.ts";
import type { BytesMax } from "../base/values/payload.ts";
import { commitHeld, commitUntilKnown } from "../coordination/commit-until-known.ts";
import { openSession, type Session } from "../coordination/session.ts";
import { untilAnswered } from "../coordination/until-answered.ts";
import { del } from "../store/part.ts";
import type { PartResult, Revision, Store } from "../store/store.ts";
import type { PlainStore } from "../store/views.ts";
import { type Attempt, attemptWith } from "../task/attempts/attempt.ts";
import { failureWithFields } from "../task/attempts/error-fields.ts";
import { clampPercent, detailOf, percentIn, progressPart } from "../task/attempts/progress.ts";
import { requireKey } from "../task/codec/codec.ts";
import { DEFAULT_RETENTION } from "../task/define/enqueue-options.ts";
import { AttemptStaleError, failureOf, TaskNotFoundError } from "../task/failure.ts";
import { inFlightKey, workerKey } from "../task/keys/keyspace.ts";
import { usesSeeds } from "../task/processes/known-layout.ts";
import type { LayoutMonitor } from "../task/processes/layout-monitor.ts";
import { refusedKey } from "../task/processes/stopping-key.ts";
import { bytesMaxOf, resultOf } from "../task/read/task-payloads.ts";
import { readOr, readTask } from "../task/read/task-reader.ts";
import { decodeReady } from "../task/records/decode.ts";
import { openLimits, waitingKey } from "../task/records/index-entries.ts";
import { LAYOUT_MAX } from "../task/records/meta.ts";
import { positionOf } from "../task/records/position.ts";
import type { QueueRecord } from "../task/records/queue-record.ts";
import { encodeRecord, type SpecRecord } from "../task/records/records.ts";
import { permitsFor } from "./limits/permits-of.ts";
import type { FinishFacts, Outcome } from "./moves/attempt-outcome.ts";
import { heldByReplaced } from "./moves/earlier-holders.ts";
import { withOwnExpiry } from "./moves/expiry.ts";
import { type EndingCommit, endAttempt } from "./moves/finish.ts";
import { withPublishedHook } from "./moves/hook.ts";
import { createsSteps } from "./moves/next-steps.ts";
import { endedBy } from "./moves/over.ts";
import { Parents } from "./moves/parents.ts";
import { freePermits, freeUnusedStart, permitsIn } from "./moves/permits.ts";
import { settleRefused } from "./moves/refused-takes.ts";
import { forgetInFlightPart, outcomeUnknown } from "./moves/rescue.ts";
import { isTooLate, mayPass, type TakerFacts, takeBatch, waiterOf } from "./moves/take.ts";
import { readQueueSettings } from "./queues/queue-settings.ts";

const SESSION_TTL_MS = 15_000;
/** Longest time that `close()` waits for the store to take tasks back. */
const GIVE_BACK_MS = 5_000;
/**
 * The start of a task is dated this far ahead of its take, for limits of starts per period. A task
 * taken later than that is released.
 */
const START_MS = 1_000;
/** Tries of a take that is refused because settings or permits have changed. */
const TAKE_TRIES_MAX = 20;
const FINISH = Symbol("finish");

/** A task held by this process. Once the task is lost, every write is refused. */
export interface TakenTask {
  readonly id: string;
  readonly name: string;
  readonly input: unknown;
  readonly headers: Readonly<Record<string, string>>;
  readonly attempt: number;
  /** See `TaskContext.fence`. */
  readonly fence: number;
  /** Aborts when this process has lost the task. */
  readonly lost: AbortSignal;
  /** Records progress now. @throws AttemptStaleError (`ATTEMPT_STALE`) */
  progress(percent: number, detail?: unknown): Promise<void>;
  /** Ends the task with a result. @throws AttemptStaleError (`ATTEMPT_STALE`) */
  succeed(result?: unknown): Promise<void>;
  /** Ends the task as failed. @throws AttemptStaleError (`ATTEMPT_STALE`) */
  fail(error: unknown): Promise<void>;
  /** Returns the task to its old position; the attempt does not count. @throws AttemptStaleError */
  release(): Promise<void>;
}

/** Takes tasks and holds them in a session, which it opens at the first take. */
export class Consumer {
  readonly #store: PlainStore;
  /** Commits unless the store's layout is too new. Adds no guard, as parts may be sent again. */
  readonly #checked: Pick<Store, "commit">;
  readonly #runtime: Runtime;
  readonly #resultBytesMax: BytesMax;
  readonly #nextSequence: IdSource;
  readonly #parents: Parents;
  readonly #closing = new AbortController();
  #session: Promise<{ session: Session; worker: string }> | undefined;
  /** For each held task, the function that releases it. */
  readonly #held = new Set<(signal: AbortSignal) => Promise<void>>();
  #batches = 0;
  /** Revision of `hand/{worker}/refused`, by worker; see `moves/refused-takes.ts`. */
  readonly #refusedAt = new Map<string, Revision>();

  constructor(
    store: PlainStore,
    runtime: Runtime,
    resultBytesMax: BytesMax,
    layout?: LayoutMonitor,
  ) {
    this.#store = store;
    this.#checked = layout ? { commit: (all) => layout.checked(() => store.commit(all)) } : store;
    this.#runtime = runtime;
    this.#resultBytesMax = resultBytesMax;
    this.#nextSequence = createIdSource(runtime.clock, runtime.random);
    this.#parents = new Parents((key) =>
      untilAnswered(() => store.get(key), runtime, this.#closing.signal),
    );
    // Every write that waits for the store adds a listener; by default, Node warns at the eleventh.
    setMaxListeners(0, this.#closing.signal);
  }

  /** Takes one waiting task; see `app.tasks.take`. */
  async take(id: string): Promise<TakenTask | undefined> {
    for (let tries = 0; tries < TAKE_TRIES_MAX; tries += 1) {
      const taken = await this.#take(id);
      if (taken !== "again") return taken;
    }
    return undefined;
  }

  async #take(id: string): Promise<TakenTask | "again" | undefined> {
    const task = await readTask(this.#store, id);
    if (!task) throw new TaskNotFoundError(id);
    requireKey(task.spec, "take it");
    const position = positionOf(task.spec, task.state);
    const settings = await readQueueSettings(this.#store, position.queue);
    const entry = await this.#store.get(waitingKey(task.spec, task.state));
    const record = entry && readOr(entry, decodeReady);
    if (!record || settings.record.paused) return undefined;
    const { key, modRevision, value } = entry;
    const waiting = { key, modRevision, record, position, bytes: value.byteLength };
    if (isTooLate(waiting, this.#runtime.clock.now())) return undefined;
    const limits = openLimits(record, record);
    const deps = { store: this.#store, runtime: this.#runtime, giveUp: this.#closing.signal };
    const permits = await permitsFor(deps, record, START_MS);
    if (!permits) return undefined;
    const { session, worker } = await this.#open();
    const { costs } = permits;
    if (costs && !(await costs.charge(waiterOf(waiting, this.#runtime.clock.now()), START_MS))) {
      await costs.close();
      return undefined;
    }
    const batch = this.#batches++;
    const limited = limits.length > 0 && { permits };
    const facts: TakerFacts = {
      worker,
      alive: session.alive(),
      ...(task.spec.atMostOnce && { began: SESSION_TTL_MS }),
      settingsRevision: () => settings.revision,
      refusedAt: this.#refusedAt.get(worker) ?? 0,
    };
    const take = takeBatch(facts, batch, [{ ...waiting, ...limited }], this.#runtime.clock.now());
    // If a take was applied but its answer was lost, the task would stay held until this session
    // ends.
    const results = await commitUntilKnown(this.#checked, take.parts, this.#runtime, session.lost);
    const held = take.heldBack(results).filter(mayPass);
    const refused = { take, held, lost: session.lost };
    const late = await settleRefused(this.#store, this.#runtime, facts, refused);
    this.#refusedAt.set(worker, late.refusedAt);
    const [attempt] = [...take.attempts(results), ...late.attempts];
    if (attempt) return this.#takenTask(attempt, task.spec, settings.record, session.lost);
    if (costs) await costs.close();
    // If this delete fails, the in-flight list names a task that is not held, which is harmless. If
    // the session has ended, the take may have been applied, so the rescuer needs the list.
    const forget = { guards: [], writes: [del(inFlightKey(worker, batch))] };
    if (!late.isGone) this.#store.commit([forget]).catch(() => {});
    const [heldBack] = take.heldBack(results);
    const hasAncestorEnded = heldBack?.over && (await endedBy(this.#store, heldBack.over));
    return heldBack?.waits && !hasAncestorEnded ? "again" : undefined;
  }

  /**
   * Releases all held tasks, whose attempts do not count, and ends the session. Tasks that cannot
   * be released in time are rescued.
   */
  async close(): Promise<void> {
    this.#closing.abort();
    const open = await this.#session?.catch(() => undefined);
    this.#session = undefined;
    const late = new AbortController();
    const cancel = this.#runtime.clock.after(GIVE_BACK_MS, () => late.abort());
    await Promise.allSettled([...this.#held].map((giveBack) => giveBack(late.signal)));
    cancel();
    await open?.session.close();
    const { worker = "" } = open ?? {};
    const refused = forgetInFlightPart(refusedKey(worker), worker);
    if (this.#refusedAt.get(worker)) await this.#store.commit([refused]).catch(() => {});
  }

  async #open(): Promise<{ session: Session; worker: string }> {
    if (this.#closing.signal.aborted) throw new InvalidOptionsError("The app is closed.");
    const pending = this.#session;
    const current = pending && (await pending.catch(() => undefined));
    if (current && !current.session.lost.aborted) return current;
    // Another call may have opened a new session during the wait.
    if (this.#session === pending) this.#session = this.#openSession();
    return this.#session as Promise<{ session: Session; worker: string }>;
  }

  async #openSession(): Promise<{ session: Session; worker: string }> {
    const worker = this.#runtime.random.hex(8);
    const value = encodeRecord({
      host: hostname(),
      pid: process.pid,
      queues: [],
      kinds: [],
      concurrency: 0,
      startedAt: this.#runtime.clock.now(),
      version: "consumer",
      layout: LAYOUT_MAX,
    });
    const key = workerKey(worker);
    const session = await openSession(this.#store, this.#runtime, {
      key,
      value,
      ttlMs: SESSION_TTL_MS,
      pollsKey: true,
      ends: this.#store.epochs?.current.ended,
    });
    return { session, worker };
  }

  /**
   * Gives the task back and frees its start if it must wait for the tasks that it replaces, or was
   * taken so late that its start would count too briefly for its limit.
   */
  async #takenTask(
    attempt: Attempt,
    ...facts: TakenFacts
  ): Promise<TakenTask | "again" | undefined> {
    const { start, costs } = attempt;
    const [spec, , giveUp] = facts;
    const deps = { store: this.#store, runtime: this.#runtime, giveUp };
    const held = spec.replace && (await heldByReplaced(attempt, spec, deps));
    const isLate = start !== undefined && this.#runtime.clock.now() > start.by;
    if (!held && !isLate) return this.#heldTask(attempt, ...facts);
    const refunded = costs ? attemptWith(attempt, { paid: await costs.close() }) : attempt;
    const unused = this.#heldTask(refunded, ...facts);
    try {
      await (held ? unused[FINISH](held) : unused.release());
    } finally {
      await freeUnusedStart(deps, attempt);
    }
    return held ? undefined : "again";
  }

  /** Frees the permits of an attempt that another process has ended: they stay with its holder. */
  #freeLeftPermits({ id, fence, state }: Attempt): void {
    const owner = { id, worker: state.worker ?? "", since: fence };
    const free = () => freePermits(this.#store, owner, permitsIn(state));
    // After the end of this session, a rescuer frees them.
    untilAnswered(free, this.#runtime, this.#closing.signal).catch(() => {});
  }

  #heldTask(attempt: Attempt, ...[spec, settings, lost]: TakenFacts): HeldTask {
    const facts = (spec: SpecRecord): FinishFacts => ({
      at: this.#runtime.clock.now(),
      nextSequence: this.#nextSequence,
      retention: spec.retention ?? settings.retention ?? DEFAULT_RETENTION,
      spec,
      seeds: usesSeeds(this.#store),
      parents: this.#parents,
      also: [del(inFlightKey(attempt.state.worker as string, attempt.state.hand as number))],
    });
    const finish = async (outcome: Outcome, signal = this.#closing.signal) => {
      const commit: EndingCommit = async (ending, parent) => {
        const parts = [withOwnExpiry(ending)];
        const creates = parent && createsSteps(ending.part, parent, attempt.id);
        const store = creates ? this.#checked : this.#store;
        const [result] = await commitUntilKnown(store, parts, this.#runtime, signal);
        return result as PartResult;
      };
      const hooked = () => withPublishedHook(this.#store, { spec });
      const known =
        outcome.kind === "failed" ? await untilAnswered(hooked, this.#runtime, signal) : { spec };
      const ended = await endAttempt(commit, attempt, outcome, facts(known.spec));
      this.#held.delete(giveBack);
      if (!ended) {
        this.#freeLeftPermits(attempt);
        throw staleError(attempt);
      }
    };
    const giveBack = (signal: AbortSignal) => finish(outcomeAtClose(attempt), signal);
    this.#held.add(giveBack);
    return {
      id: attempt.id,
      name: spec.name,
      // A copy, because the caller may change it and then release the task with its original input.
      input: copyJson(spec.input),
      headers: { ...spec.headers },
      attempt: attempt.state.attempt,
      fence: attempt.fence,
      lost,
      [FINISH]: finish,
      progress: this.#reporterOf(attempt),
      succeed: async (given, ...extra) => {
        requireNoOptions("succeed", extra);
        const bytesMax = bytesMaxOf(spec, this.#resultBytesMax);
        const result = resultOf(spec.name, given, bytesMax, attempt.id);
        await finish({ kind: "succeeded", result });
      },
      fail: async (error, ...extra) => {
        requireNoOptions("fail", extra);
        const failure = spec.onFailed ? failureWithFields(error) : failureOf(error);
        await finish({ kind: "failed", error: failure, reason: "error" });
      },
      release: async (...extra) => {
        requireNoOptions("release", extra);
        await finish({ kind: "released" });
      },
    };
  }

  #reporterOf(attempt: Attempt): TakenTask["progress"] {
    let percent = 0;
    return async (reported, given, ...extra) => {
      requireNoOptions("progress", extra);
      const detail = detailOf(given);
      percent = clampPercent(percentIn(reported) ?? percent);
      const progress = {
        percent,
        ...(detail === undefined ? undefined : { detail }),
        attempt: attempt.state.attempt,
        at: this.#runtime.clock.now(),
      };
      const part = progressPart(attempt, progress);
      const { signal } = this.#closing;
      const revision = await commitHeld(this.#store, part, this.#runtime, signal);
      if (revision === undefined) throw staleError(attempt);
    };
  }
}

type HeldTask = TakenTask & { [FINISH](outcome: Outcome): Promise<void> };
type TakenFacts = [spec: SpecRecord, settings: QueueRecord, lost: AbortSignal];

/** The holder of a task with `atMostOnce` may have done its work, so it must not begin again. */
function outcomeAtClose({ state, ready }: Attempt): Outcome {
  if (!state.began) return { kind: "released" };
  const error = outcomeUnknown(ready, "the app that held it was closed");
  return { kind: "failed", error, reason: "no-retry" };
}

function staleError({ id, state }: Attempt): AttemptStaleError {
  return new AttemptStaleError(
    `Attempt ${state.attempt} no longer holds task ${id}; the write was refused.`,
  );
}
