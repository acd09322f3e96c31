/**
 * Writes this worker's *busy flag*: a key under `full/` that lists the queues for which it has no
 * free slot. Other workers watch it, and take this worker's tasks while it is full. With `idle`,
 * the flag also asks them to take its idle tasks (`when: "idle"`).
 *
 * Usually a worker becomes full by taking a task, and gets a free slot by recording an outcome. The
 * flag is then written in the same turn of the event loop, so the store client sends both in one
 * commit. Any other change costs a commit of its own, and is written only if it lasts for
 * {@link STEADY_MS}.
 *
 * The wanted flag is always compared with the stored one, as the watch reports it. So if a delayed
 * duplicate of an earlier write overwrites the flag, that is corrected too.
 */
import type { CancelTimer, Clock } from "../../../base/time/clock.ts";
import type { Session } from "../../../coordination/session.ts";
import { put } from "../../../store/part.ts";
import type { Store } from "../../../store/store.ts";
import { busyFlagKey } from "../../../task/keys/full-keys.ts";
import type { FullRecord } from "../../../task/records/process-records.ts";
import { encodeRecord } from "../../../task/records/records.ts";
import type { BusyFlags } from "./busy-flags.ts";

const STEADY_MS = 30;
const FAILED_PAUSE_MS = 1_000;
/**
 * For this long after the worker has seen an idle task, its flag may ask others to take idle tasks.
 * By then their periodic reads of its shards have found the task without the flag.
 */
const IDLE_SEEN_MS = 120_000;

interface OwnBusyFlagDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly session: Session;
  readonly worker: string;
  readonly queues: readonly string[];
  readonly busyFlags: BusyFlags;
}

/** The busy flag of one worker, for one registration in the store. */
export class OwnBusyFlag {
  readonly #deps: OwnBusyFlagDeps;
  readonly #key: string;
  #wanted: FullRecord = { queues: [] };
  #cancelTimer: CancelTimer | undefined;
  #idleSeenAt = Number.NEGATIVE_INFINITY;
  #idleRefusedAt = Number.NEGATIVE_INFINITY;
  #isWriting = false;
  #hasEnded = false;

  constructor(deps: OwnBusyFlagDeps) {
    this.#deps = deps;
    this.#key = busyFlagKey(deps.worker, deps.queues);
  }

  /** Whether any other worker reads the busy flag. */
  get isShared(): boolean {
    return this.#deps.busyFlags.isShared;
  }

  /** Whether the worker has read an idle task in one of its queues lately. */
  get hasSeenIdleTask(): boolean {
    return this.#deps.clock.monotonic() - this.#idleSeenAt < IDLE_SEEN_MS;
  }

  /**
   * Notes that an idle task waits. `isRefused`: this worker would not run it even if its host had
   * spare capacity.
   */
  sawIdleTask(isRefused: boolean): void {
    this.#idleSeenAt = this.#deps.clock.monotonic();
    if (isRefused) this.#idleRefusedAt = this.#idleSeenAt;
  }

  /**
   * Whether the flag should ask others to take this worker's idle tasks. It should if the worker
   * has lately seen one that it will not run: any, unless `couldRunOne`, and otherwise a refused
   * one.
   */
  leavesIdleTasks(couldRunOne: boolean): boolean {
    const seenAt = couldRunOne ? this.#idleRefusedAt : this.#idleSeenAt;
    return this.#deps.clock.monotonic() - seenAt < IDLE_SEEN_MS;
  }

  /** Sets the busy flag. `joinsCommit`: a take or an outcome is being committed right now. */
  set(wanted: FullRecord, joinsCommit = false): void {
    this.#wanted = wanted;
    if (this.#isWriting) return;
    if (!this.#needsWrite()) this.#stopTimer();
    else if (joinsCommit) void this.#write();
    else this.#writeAfter(STEADY_MS);
  }

  /** Writes the busy flag again if the stored one differs. */
  check(): void {
    this.set(this.#wanted);
  }

  /** Stops writing. The key goes with the worker's lease. */
  end(): void {
    this.#hasEnded = true;
    this.#stopTimer();
  }

  #needsWrite(): boolean {
    const { busyFlags, worker, session } = this.#deps;
    if (this.#hasEnded || session.lost.aborted || !busyFlags.isShared) return false;
    const { queues, idle } = busyFlags.of(worker);
    return idle !== this.#wanted.idle || queues.join() !== this.#wanted.queues.join();
  }

  async #write(): Promise<void> {
    const { store, session, busyFlags, worker } = this.#deps;
    this.#stopTimer();
    if (!this.#needsWrite()) return;
    const flag = this.#wanted;
    const writes = [put(this.#key, encodeRecord(flag), session.lease.id)];
    this.#isWriting = true;
    // Errors are ignored: takes and outcomes will report what is wrong with the store.
    const [result] = await store.commit([{ guards: [session.alive()], writes }]).catch(() => []);
    this.#isWriting = false;
    if (result?.applied) busyFlags.note(worker, { ...flag, revision: result.revision });
    const isStored = busyFlags.of(worker).revision === result?.revision;
    if (this.#needsWrite()) this.#writeAfter(isStored ? STEADY_MS : FAILED_PAUSE_MS);
  }

  #writeAfter(ms: number): void {
    this.#cancelTimer ??= this.#deps.clock.after(ms, () => void this.#write());
  }

  #stopTimer(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
  }
}
