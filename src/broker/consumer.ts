/**
 * Lets a program that is not a `Worker` take a single task by id, as `app.tasks.take` does, and
 * then report its progress and end it.
 *
 * The first take opens a session: a leased key under `worker/`, like a worker's. So if this process
 * dies, other processes "rescue" its tasks, which returns them to their queues. If the session is
 * lost, so are its tasks (`TakenTask.lost` aborts), and the next take opens a new one.
 *
 * A take reads the task and its entry in its queue, reserves what its limits require, and commits.
 * The commit makes the task `running`, and writes an "in-flight list" (`hand/`) from which a
 * rescuer learns of the task. Each limit needs a permit; a budget (a rate limit with costs) is
 * charged instead. A "part" is one conditional transaction in a commit.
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
 * A rate limit counts a task from its recorded start time, which is set this far after the take. If
 * the take itself lasts longer, the task is released and taken again.
 */
const START_MS = 1_000;
/** Tries of a take that is refused because settings or permits have changed. */
const TAKE_TRIES_MAX = 20;
/** The key of a hidden method of taken tasks, which ends the attempt with any outcome. */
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
  /**
   * Commits only if this version supports the store's layout (its data format). The check adds no
   * guard to the parts, because they may have to be sent again unchanged.
   */
  readonly #layoutCheckedStore: Pick<Store, "commit">;
  readonly #runtime: Runtime;
  readonly #resultBytesMax: BytesMax;
  readonly #nextSequence: IdSource;
  /** Caches the states of parent workflows, which the end of a child task needs. */
  readonly #parents: Parents;
  readonly #closing = new AbortController();
  #session: Promise<{ session: Session; worker: string }> | undefined;
  /** For each held task, the function that releases it. */
  readonly #releasers = new Set<(signal: AbortSignal) => Promise<void>>();
  /** Numbers the takes; each has its own in-flight list. */
  #batches = 0;
  /**
   * The revision of `hand/{worker}/refused`, by session. It guards the takes of steps and of tasks
   * with permits, so rewriting it invalidates such a take that is still on its way
   * (`moves/refused-takes.ts`).
   */
  readonly #refusedAt = new Map<string, Revision>();

  constructor(
    store: PlainStore,
    runtime: Runtime,
    resultBytesMax: BytesMax,
    layout?: LayoutMonitor,
  ) {
    this.#store = store;
    this.#layoutCheckedStore = layout
      ? { commit: (all) => layout.checked(() => store.commit(all)) }
      : store;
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
      const taken = await this.#tryTake(id);
      if (taken !== "again") return taken;
    }
    return undefined;
  }

  /**
   * One try. Returns `"again"` if another try may succeed, and `undefined` if the task cannot be
   * taken now: it is not in its queue, is paused, has expired, or has to wait for a limit.
   */
  async #tryTake(id: string): Promise<TakenTask | "again" | undefined> {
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
    // Repeat the commit until the store answers. Otherwise a take that was applied, but whose
    // answer was lost, would keep the task until this session ends.
    const results = await commitUntilKnown(
      this.#layoutCheckedStore,
      take.parts,
      this.#runtime,
      session.lost,
    );
    // After a refusal, a request that was sent earlier may still apply. `settleRefused` rules that
    // out, and returns the attempt if it has applied already.
    const held = take.heldBack(results).filter(mayPass);
    const refused = { take, held, lost: session.lost };
    const settled = await settleRefused(this.#store, this.#runtime, facts, refused);
    this.#refusedAt.set(worker, settled.refusedAt);
    const [attempt] = [...take.attempts(results), ...settled.attempts];
    if (attempt) return this.#handOutOrRelease(attempt, task.spec, settings.record, session.lost);
    if (costs) await costs.close();
    // The take was refused. If this delete fails, the in-flight list names a task that is not held,
    // which is harmless. If the session has ended (`isGone`), the take may have been applied, so
    // the rescuer needs the list.
    const deleteList = { guards: [], writes: [del(inFlightKey(worker, batch))] };
    if (!settled.isGone) this.#store.commit([deleteList]).catch(() => {});
    // Try again if the task is still in its queue, unless a workflow above it has ended (`over`).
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
    const timeout = new AbortController();
    const cancel = this.#runtime.clock.after(GIVE_BACK_MS, () => timeout.abort());
    await Promise.allSettled([...this.#releasers].map((giveBack) => giveBack(timeout.signal)));
    cancel();
    await open?.session.close();
    const { worker = "" } = open ?? {};
    const refused = forgetInFlightPart(refusedKey(worker), worker);
    if (this.#refusedAt.get(worker)) await this.#store.commit([refused]).catch(() => {});
  }

  /** Returns the current session and its worker id. Opens a new one if there is no live one. */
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
   * Returns the handle of a task that was just taken. In two cases it gives the task back instead,
   * and refunds what its rate limits have counted:
   *
   * - It has `unique.replace`, and must wait or fail because of the tasks that it replaces.
   * - The take lasted beyond the recorded start time, so a rate limit would count it too briefly.
   *   The caller then tries again.
   */
  async #handOutOrRelease(
    attempt: Attempt,
    ...facts: TakeContext
  ): Promise<TakenTask | "again" | undefined> {
    const { start, costs } = attempt;
    const [spec, , giveUp] = facts;
    const deps = { store: this.#store, runtime: this.#runtime, giveUp };
    const replacedOutcome = spec.replace && (await heldByReplaced(attempt, spec, deps));
    const isLate = start !== undefined && this.#runtime.clock.now() > start.by;
    if (!replacedOutcome && !isLate) return this.#createHandle(attempt, ...facts);
    const refunded = costs ? attemptWith(attempt, { paid: await costs.close() }) : attempt;
    const unused = this.#createHandle(refunded, ...facts);
    try {
      await (replacedOutcome ? unused[FINISH](replacedOutcome) : unused.release());
    } finally {
      await freeUnusedStart(deps, attempt);
    }
    return replacedOutcome ? undefined : "again";
  }

  /**
   * Frees the permits of an attempt that another process has ended. That process leaves them taken,
   * because the work may still be going on here.
   */
  #freeLeftPermits({ id, fence, state }: Attempt): void {
    const owner = { id, worker: state.worker ?? "", since: fence };
    const free = () => freePermits(this.#store, owner, permitsIn(state));
    // After the end of this session, a rescuer frees them.
    untilAnswered(free, this.#runtime, this.#closing.signal).catch(() => {});
  }

  /** Creates the `TakenTask` of an attempt, and registers it so that `close` releases it. */
  #createHandle(attempt: Attempt, ...[spec, settings, lost]: TakeContext): HeldTask {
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
        // The end of a child task may create its workflow's next steps, which needs the layout
        // check.
        const creates = parent && createsSteps(ending.part, parent, attempt.id);
        const store = creates ? this.#layoutCheckedStore : this.#store;
        const [result] = await commitUntilKnown(store, parts, this.#runtime, signal);
        return result as PartResult;
      };
      // A failure may start an `onFailed` hook, which only the workers' published definition names.
      const hooked = () => withPublishedHook(this.#store, { spec });
      const known =
        outcome.kind === "failed" ? await untilAnswered(hooked, this.#runtime, signal) : { spec };
      const ended = await endAttempt(commit, attempt, outcome, facts(known.spec));
      this.#releasers.delete(giveBack);
      if (!ended) {
        this.#freeLeftPermits(attempt);
        throw staleError(attempt);
      }
    };
    const giveBack = (signal: AbortSignal) => finish(outcomeAtClose(attempt), signal);
    this.#releasers.add(giveBack);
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

  /** Creates the `progress` method of a taken task. */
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
type TakeContext = [spec: SpecRecord, settings: QueueRecord, lost: AbortSignal];

/**
 * How `close` ends an attempt. Normally it releases the task. But the holder of a task with
 * `atMostOnce` (`began`) may have done the work, so that task fails and does not begin again.
 */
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
