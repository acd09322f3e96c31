/**
 * An operator's steps after restoring a store from a backup, which no running process may have
 * noticed: record the loss of writes, pause for a review, and resume. Every step can be repeated.
 */
import type { Runtime } from "../../base/async/loop.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { DamagePass } from "../../beat/damage-scan.ts";
import { HEARTBEAT_MS } from "../../beat/heartbeat.ts";
import { readQueueSettings } from "../../broker/queues/queue-settings.ts";
import { Queues } from "../../broker/queues.ts";
import { commitEach } from "../../coordination/commit-bulk.ts";
import { listAll } from "../../coordination/follower.ts";
import {
  changeSchedule,
  type StoredSchedule,
  schedulesIn,
} from "../../schedule/change-schedule.ts";
import { del } from "../../store/part.ts";
import { pagesOf } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import {
  AGENTS_RANGE,
  isHeartbeatKey,
  LEADER_KEY,
  META_KEY,
  nameOfKey,
  QUEUES_RANGE,
  SCHEDULES_RANGE,
} from "../../task/keys/keyspace.ts";
import { callEndPart, listAcceptances } from "../../task/nodes/acceptances.ts";
import {
  dismissLoss,
  type LossRecord,
  lastHeartbeatAt,
  lossAfter,
  REVIEW_AUTHOR,
  readLoss,
  recordLoss,
} from "../../task/processes/loss-record.ts";
import { readNamed } from "../../task/read/task-reader.ts";
import { readMeta } from "../../task/records/meta.ts";
import { decodeQueue } from "../../task/records/queue-record.ts";
import { allQueueNames } from "./queue-names.ts";

const QUEUE_REASON = "run etask store review, then etask store resume";
const SCHEDULE_REASON = "this store is a copy";
/** A leading Beat writes a heartbeat within this time. */
const SILENT_MS = HEARTBEAT_MS + 2_000;

/** A queue or schedule, and whether this call paused it, or would in a dry run. */
export interface Paused {
  readonly name: string;
  readonly changed: boolean;
}

/** The steps after a restore. With `dryRun`, they return the same and change nothing. */
export class RestoredStore {
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #dryRun: boolean;

  constructor(store: Store, runtime: Runtime, dryRun = false) {
    this.#store = store;
    this.#runtime = runtime;
    this.#dryRun = dryRun;
  }

  /** Whether an app has used the store. @throws SchemaVersionError if its layout is too new. */
  async wasUsed(): Promise<boolean> {
    const meta = await this.#store.get(META_KEY);
    return meta !== undefined && readMeta(meta) !== undefined;
  }

  /** @throws InvalidOptionsError (`INVALID_OPTIONS`) if a Beat leads, as in production. */
  async requireUnused(): Promise<void> {
    const heartbeatAt = await lastHeartbeatAt(this.#store);
    if (heartbeatAt === undefined || !(await this.#hasHeartbeatAfter(heartbeatAt))) return;
    throw new InvalidOptionsError(
      "A Beat is using this store, so it may be production. Nothing was changed. If it is the " +
        "copy, stop its workers and Beats, and run the command again.",
    );
  }

  /** Records the loss. `isInUse`: a Beat leads already, so the last heartbeat tells nothing. */
  async record(): Promise<{ loss: LossRecord; isInUse: boolean }> {
    const from = await lastHeartbeatAt(this.#store);
    const isInUse = from !== undefined && (await this.#hasHeartbeatAfter(from));
    const at = this.#runtime.clock.now();
    const found: LossRecord = isInUse
      ? { at, resumedAfter: 0 }
      : { at, resumedAfter: at, ...(from !== undefined && from <= at && { from }) };
    if (this.#dryRun) return { loss: lossAfter(await readLoss(this.#store), found), isInUse };
    return { loss: await recordLoss(this.#store, found), isInUse };
  }

  /** Hands running tasks that no worker lists to the rescue, and counts them. Not in a dry run. */
  async relistOrphans(): Promise<number> {
    const pass = new DamagePass(this.#store, this.#runtime.clock);
    while (!this.#dryRun && !pass.isDone) await pass.step();
    return pass.orphans;
  }

  /** A backup has the key of its leader too, so only a new heartbeat shows that one is alive. */
  async #hasHeartbeatAfter(heartbeatAt: number): Promise<boolean> {
    const { clock } = this.#runtime;
    const waitMs = Math.min(SILENT_MS, heartbeatAt + SILENT_MS - clock.now());
    if (waitMs <= 0 || !(await this.#store.get(LEADER_KEY))) return false;
    await clock.sleep(waitMs);
    return (await lastHeartbeatAt(this.#store)) !== heartbeatAt;
  }

  /** Pauses all queues. One that is paused keeps its author and reason. */
  async pauseQueues(): Promise<Paused[]> {
    const queues = new Queues(this.#store, this.#runtime);
    const all: Paused[] = [];
    for (const name of await allQueueNames(this.#store, this.#runtime.clock.now())) {
      const changed = !(await readQueueSettings(this.#store, name)).record.paused;
      if (changed && !this.#dryRun)
        await queues.pause(name, { by: REVIEW_AUTHOR, reason: QUEUE_REASON });
      all.push({ name, changed });
    }
    return all;
  }

  /** Resumes the queues that {@link pauseQueues} has paused, and dismisses the finding. */
  async resumeQueues(): Promise<{ resumed: string[]; stillPaused: string[]; dismissed: boolean }> {
    const queues = new Queues(this.#store, this.#runtime);
    const [resumed, stillPaused]: [string[], string[]] = [[], []];
    for (const [name, { paused }] of await readNamed(this.#store, QUEUES_RANGE, decodeQueue)) {
      if (paused) (paused.by === REVIEW_AUTHOR ? resumed : stillPaused).push(name);
    }
    if (this.#dryRun) return { resumed, stillPaused, dismissed: false };
    for (const name of resumed) await queues.resume(name);
    return { resumed, stillPaused, dismissed: await dismissLoss(this.#store) };
  }

  /** Pauses all schedules. */
  async pauseSchedules(): Promise<Paused[]> {
    const paused = { at: this.#runtime.clock.now(), by: REVIEW_AUTHOR, reason: SCHEDULE_REASON };
    const pause = (stored: StoredSchedule | undefined) =>
      stored && !stored.record.paused
        ? { ...stored.record, paused, updatedAt: paused.at }
        : undefined;
    const all: Paused[] = [];
    for await (const { entries } of pagesOf(this.#store, SCHEDULES_RANGE)) {
      for (const { name, record } of schedulesIn(entries)) {
        if (!this.#dryRun) await changeSchedule(this.#store, this.#runtime, name, pause);
        all.push({ name, changed: !record.paused });
      }
    }
    return all;
  }

  /**
   * Removes the address of every agent: its registration, and the copy in each call that it has
   * accepted. A call without an end counts as lost. Returns the agents' names.
   */
  async dropAgents(): Promise<string[]> {
    const { entries } = await listAll(this.#store, AGENTS_RANGE);
    const keys = entries.map(({ key }) => key).filter((key) => !isHeartbeatKey(key));
    const calls = (await listAcceptances(this.#store)).filter(({ record }) => record.address);
    const parts = [
      ...keys.map((key) => ({ guards: [], writes: [del(key)] })),
      ...calls.map(({ record, ...call }) => {
        const end = record.end ?? { is: "lost", code: "AGENT_GONE" };
        return callEndPart({ ...call, record: { ...record, address: "" } }, end);
      }),
    ];
    if (!this.#dryRun && (await commitEach(this.#store, parts)).includes(false)) {
      throw new InvalidOptionsError(
        "Calls at agents have just changed, so the store is in use. Check that it is the copy, " +
          "stop its workers, and run the command again.",
      );
    }
    return [...new Set([...keys.map(nameOfKey), ...calls.map(({ agent }) => agent)])].sort();
  }
}
