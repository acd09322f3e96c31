/**
 * A free slot and a task that may start meet soon, or the worker says what is in the way.
 *
 * What is in the way is found here in the store alone: who runs what, and what is set for queues.
 * Left out is what the store does not tell or others judge: idle tasks, which depend on how busy a
 * host is, tasks with limits (`limit-check.ts`), and those whose time to start may be over.
 */
import type { WatchBatch } from "../../src/store/store.ts";
import { isHeartbeatKey, nameOfKey } from "../../src/task/keys/keyspace.ts";
import { isDeferred } from "../../src/task/records/current.ts";
import type { WorkerRecord } from "../../src/task/records/process-records.ts";
import { decodeWorker } from "../../src/task/records/process-records.ts";
import { decodeQueue, type QueueRecord } from "../../src/task/records/queue-record.ts";
import type { SpecRecord } from "../../src/task/records/records.ts";
import { isFinal } from "../../src/task/records/state.ts";
import type { Finding } from "./finding.ts";
import type { HistoryCheck } from "./history-check.ts";
import { isNoted, type TaskNow, type TaskStep } from "./task-step.ts";

const START_MS = 2_000;
/** What others prefer, and leave, a worker finds by its second look; it looks every 2 s or less. */
const LEFT_MS = 3_000;
/** It must stand for a second, and a worker writes its record every 3 s at most. */
const TOLD_MS = 5_000;
/** For so long nothing starts beside a task that was lost twice; it doubles with each loss. */
const ALONE_MS = 10_000;
const ALONE_MS_MAX = 160_000;

/** Who can be judged now. */
export interface StartMoment {
  readonly at: number;
  /** Whether a worker lives: one that was killed is registered until its lease is over. */
  lives(worker: string): boolean;
  /** The workers of handlers whose attempts are over: each may still occupy a slot. */
  readonly zombies: readonly string[];
  /** How much longer all may take. Default 0. */
  readonly slackMs?: number;
}

interface Busy {
  readonly worker: string;
  readonly record: WorkerRecord;
  /** What it runs. */
  readonly tasks: readonly TaskNow[];
}

/** See the essay above. */
export class StartCheck {
  /** The longest that a task has waited beside a free slot. */
  longestMs = 0;
  readonly #history: HistoryCheck;
  readonly #workers = new Map<string, WorkerRecord>();
  readonly #queues = new Map<string, QueueRecord>();
  /** When tasks were taken that run. */
  readonly #takenAt = new Map<string, number>();
  /** Since when something has been so, whenever somebody looked. */
  #since = new Map<string, number>();

  constructor(history: HistoryCheck) {
    this.#history = history;
  }

  /** Notes one revision, which `HistoryCheck` has replayed already. */
  step({ events }: WatchBatch, steps: readonly TaskStep[], at: number): void {
    for (const event of events) {
      const { key } = event;
      if (isHeartbeatKey(key)) continue;
      if (key.startsWith("worker/")) {
        if (event.type === "delete") this.#workers.delete(nameOfKey(key));
        else this.#workers.set(nameOfKey(key), decodeWorker(event.entry.value));
      } else if (key.startsWith("queue/")) {
        if (event.type === "delete") this.#queues.delete(nameOfKey(key));
        else this.#queues.set(nameOfKey(key), decodeQueue(event.entry.value));
      }
    }
    for (const step of steps) {
      if (step.next?.state !== "running") this.#takenAt.delete(step.id);
      else if (!isNoted(step)) this.#takenAt.set(step.id, at);
    }
  }

  /** What has been wrong for too long; to be asked again and again while all is well. */
  late(moment: StartMoment): Finding[] {
    const { at, slackMs = 0 } = moment;
    const before = this.#since;
    this.#since = new Map();
    const findings: Finding[] = [];
    const judge = (what: string, subject: string, ms: number) => {
      const name = `${subject}: ${what}`;
      const since = before.get(name) ?? at;
      this.#since.set(name, since);
      if (at - since > ms + slackMs) {
        findings.push({ invariant: "I18", revision: 0, subject, what });
        // It is found again when it goes on for as long once more.
        this.#since.delete(name);
      }
      return at - since;
    };
    const waiting = [...this.#history.tasks].filter(([, task]) => this.#mayStart(task));
    const free = waiting.length > 0 ? this.#free(moment) : [];
    for (const { worker, record, tasks } of free) {
      const reasons = new Set<string>();
      for (const [id, { spec, state }] of waiting) {
        const queue = state?.queue ?? spec?.queue ?? "";
        if (!record.queues.includes(queue) || !record.kinds.includes(spec?.name ?? "")) continue;
        const reason = this.#reason(queue, record, tasks, at);
        const shared = free.length > 1 || this.#workers.size > 1;
        if (reason === undefined) {
          const what = `it could start, and ${worker} has a free place`;
          // If hanging handlers fill the queue, that is known only once the worker has said it.
          const mayBeFull = this.#capacity(queue, tasks) <= (record.hanging ?? 0);
          const ms = judge(what, id, (mayBeFull ? TOLD_MS : START_MS) + (shared ? LEFT_MS : 0));
          this.longestMs = Math.max(this.longestMs, ms);
        } else if (!shared || reason === "beside-suspect") reasons.add(reason);
      }
      const told = record.obstacle?.code ?? "nothing";
      if (reasons.size === 0 || reasons.has(told)) continue;
      // A worker names only one of its obstacles.
      if (told === "limit" && this.#hasLimitedTasks()) continue;
      judge(`it says ${told} of its free place, not ${[...reasons].join(" or ")}`, worker, TOLD_MS);
    }
    return findings;
  }

  /** Whether tasks with limits wait in a queue that is not paused. */
  #hasLimitedTasks(): boolean {
    return [...this.#history.tasks.values()].some(
      ({ spec, state, ready }) =>
        spec?.limits && ready.size > 0 && !this.#queues.get(state?.queue ?? spec.queue)?.paused,
    );
  }

  /** Workers with a free slot. */
  #free({ lives, zombies }: StartMoment): Busy[] {
    const running = [...this.#history.tasks.values()].filter(
      ({ state }) => state?.state === "running",
    );
    return [...this.#workers].flatMap(([worker, record]) => {
      const tasks = running.filter(({ state }) => state?.worker === worker);
      const others = zombies.filter((each) => each === worker).length;
      const busy = tasks.length + Math.max(others, record.hanging ?? 0);
      return lives(worker) && busy < record.concurrency ? [{ worker, record, tasks }] : [];
    });
  }

  /** What keeps all tasks of a queue from a worker that runs these. */
  #reason(queue: string, worker: WorkerRecord, tasks: readonly TaskNow[], at: number) {
    const isAlone = ({ spec, state }: TaskNow) => {
      const { lost = 0 } = state ?? {};
      const ms = Math.min(ALONE_MS_MAX, ALONE_MS * 2 ** (lost - 2));
      return lost >= 2 && at - (this.#takenAt.get(spec?.id ?? "") ?? at) < ms;
    };
    if (tasks.some(isAlone)) return "beside-suspect";
    if (this.#queues.get(queue)?.paused) return "paused";
    // A handler that outlives its lease still counts for its queue, which only the worker knows.
    const hanging = worker.obstacle?.code === "queue-limit" ? (worker.hanging ?? 0) : 0;
    return this.#capacity(queue, tasks) <= hanging ? "queue-limit" : undefined;
  }

  /** How many more tasks of a queue its own limit allows a worker that runs these. */
  #capacity(queue: string, tasks: readonly TaskNow[]): number {
    const { concurrency = Number.POSITIVE_INFINITY } = this.#queues.get(queue) ?? {};
    const its = tasks.filter(({ spec, state }) => (state?.queue ?? spec?.queue) === queue);
    return concurrency - its.length;
  }

  /** Whether it is for a worker to start, as far as it is judged here. */
  #mayStart({ spec, ready }: TaskNow): boolean {
    if (!spec || ready.size === 0) return false;
    if (spec.limits || spec.when === "idle" || spec.expiresAt !== undefined) return false;
    return !this.#isOver(spec);
  }

  /** A step starts no more once a task above it has ended, or waits to run anew. */
  #isOver({ parent }: SpecRecord): boolean {
    if (!parent) return false;
    const { spec, state } = this.#history.tasks.get(parent.id) ?? {};
    if (isDeferred(state)) return true;
    return !spec || (state !== undefined && isFinal(state.state)) || this.#isOver(spec);
  }
}
