/**
 * The work behind `etask store restored` and `etask store resume`, which an operator runs after
 * restoring a store from a backup.
 *
 * A restore loses the writes since the backup, so tasks that had finished may run again, and no
 * running process may have noticed. The commands record that loss, pause the queues while the
 * operator reviews the tasks, and resume them. If the restored store is a copy of production, as
 * for staging, they also pause its schedules and remove the addresses of production's agents. Every
 * step can be repeated.
 *
 * The leading Beat regularly writes a heartbeat with the time into the store. The last heartbeat
 * therefore tells when the backup was taken, and a new one shows that the store is in use.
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
  mergeLoss,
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

  /**
   * Guards against treating production as the copy.
   *
   * @throws InvalidOptionsError (`INVALID_OPTIONS`) if a live Beat leads in this store.
   */
  async requireUnused(): Promise<void> {
    const heartbeatAt = await lastHeartbeatAt(this.#store);
    if (heartbeatAt === undefined || !(await this.#hasHeartbeatAfter(heartbeatAt))) return;
    throw new InvalidOptionsError(
      "A Beat is using this store, so it may be production. Nothing was changed. If it is the " +
        "copy, stop its workers and Beats, and run the command again.",
    );
  }

  /**
   * Records the period whose writes were lost: from the backup's last heartbeat (`from`) until now
   * (`at`). `resumedAfter` is the time before which the restored store got no write. If a Beat is
   * already running (`isInUse`), it has overwritten the heartbeat, and only `at` is known.
   */
  async record(): Promise<{ loss: LossRecord; isInUse: boolean }> {
    const from = await lastHeartbeatAt(this.#store);
    const isInUse = from !== undefined && (await this.#hasHeartbeatAfter(from));
    const at = this.#runtime.clock.now();
    const found: LossRecord = isInUse
      ? { at, resumedAfter: 0 }
      : { at, resumedAfter: at, ...(from !== undefined && from <= at && { from }) };
    if (this.#dryRun) return { loss: mergeLoss(await readLoss(this.#store), found), isInUse };
    return { loss: await recordLoss(this.#store, found), isInUse };
  }

  /**
   * Finds the running tasks that no worker's records list, and hands them to the recovery for lost
   * workers. Returns their number. A dry run does not search, and returns 0.
   */
  async relistOrphans(): Promise<number> {
    const pass = new DamagePass(this.#store, this.#runtime.clock);
    while (!this.#dryRun && !pass.isDone) await pass.step();
    return pass.orphans;
  }

  /**
   * Whether a Beat is alive, which may take one heartbeat interval to find out. The leader's key
   * does not prove it, because the backup contains that key too.
   */
  async #hasHeartbeatAfter(heartbeatAt: number): Promise<boolean> {
    const { clock } = this.#runtime;
    const waitMs = Math.min(SILENT_MS, heartbeatAt + SILENT_MS - clock.now());
    if (waitMs <= 0 || !(await this.#store.get(LEADER_KEY))) return false;
    await clock.sleep(waitMs);
    return (await lastHeartbeatAt(this.#store)) !== heartbeatAt;
  }

  /** Pauses all queues. A queue that is already paused keeps the author and reason of its pause. */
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

  /**
   * Resumes the queues that {@link pauseQueues} has paused, which are recognized by the author of
   * the pause. Also dismisses the finding about the lost writes.
   */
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
   * Keeps a copy from calling production's agents. Deletes each agent's registration, and blanks
   * its address in the records of the calls that it has accepted. A call that had not ended is
   * marked as lost. Returns the agents' names.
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
