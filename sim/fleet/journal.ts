/**
 * What has happened in a fleet, for the checks: which methods ran, which nodes are down, and which
 * nodes the operator has forgotten. It reads no permits, so it does not depend on their records.
 */
import { EventEmitter } from "node:events";
import type { Entry, Revision, WatchBatch } from "../../src/store/store.ts";
import { nameOfKey } from "../../src/task/keys/keyspace.ts";
import { type Acceptance, acceptanceIn } from "../../src/task/nodes/acceptances.ts";
import { isFinal } from "../../src/task/records/state.ts";
import type { Scheduler } from "../engine/scheduler.ts";
import type { Process } from "../network/network.ts";
import type { Finding } from "../oracle/finding.ts";
import { HistoryCheck } from "../oracle/history-check.ts";
import type { TaskStep } from "../oracle/task-step.ts";
import type { Restores } from "../restores/restores.ts";
import type { Job } from "./job.ts";

/** What a method knows when it begins. */
interface MethodStart {
  readonly id: string;
  readonly fence: number;
  readonly job: Job;
  readonly node: string;
  readonly life: Process;
  readonly signal: AbortSignal;
}

/** What the store has said about a call. */
interface Call {
  readonly acceptedAt: number;
  readonly fence: number;
  /** Its agent was presumed dead, so its outcome is unknown. */
  isLost?: boolean;
  /** The revision at which its result was stored. */
  resultAt?: Revision;
}

/** One run of a method, or of a handler with `atMostOnce`. */
export interface MethodRun extends MethodStart {
  /** Unique in its world. */
  readonly number: number;
  readonly kind: string;
  /** 1, and one more for each manual retry of its task before it was taken. */
  readonly generation: number;
  readonly call: Call;
  /** It began on a history that a restore loses, so the store may know nothing of it. */
  readonly isUnrecorded: boolean;
  /** Whether no restore has begun since it did. */
  readonly isUndisturbed: () => boolean;
  end?: "returned" | "threw";
  hasRebooted?: boolean;
  /** It threw because its node fails every call. */
  isFailedByNode?: boolean;
}

/** A task that has not ended. */
export interface OpenTask {
  readonly id: string;
  readonly kind: string;
  readonly job: Job;
  readonly generation: number;
}

interface Events {
  /** Emitted before the run is listed. */
  begin: [MethodRun];
  /** Emitted before the node is listed as down. */
  reboot: [MethodRun];
  accept: [Acceptance];
  /** The end of a call was recorded. */
  end: [Acceptance];
  change: [TaskStep];
}

/** The facts and the findings of one world. */
export class Journal {
  readonly events: EventEmitter<Events> = new EventEmitter();
  readonly history: HistoryCheck = new HistoryCheck();
  readonly findings: Finding[] = this.history.findings;
  readonly runs: MethodRun[] = [];
  /** By node, the run that has rebooted it, until its next life has registered. */
  readonly down: Map<string, MethodRun> = new Map();
  /** The requests to forget a node that were not refused, and until when each may take effect. */
  readonly forgets: Set<{ readonly node: string; until: number }> = new Set();
  /** The serials of the jobs that the operator has given to existing tasks. */
  readonly newInputs: Set<number> = new Set();
  restores: Restores | undefined;
  readonly #scheduler: Scheduler;
  /** By node and task, the latest call. */
  readonly #calls = new Map<string, Call>();
  /** By task, the revisions of its manual retries. */
  readonly #retries = new Map<string, readonly Revision[]>();
  /** By task, its name, also after its removal. */
  readonly #kinds = new Map<string, string>();
  readonly #incarnations = new Map<string, string>();

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  get now(): number {
    return this.#scheduler.now;
  }

  fail(invariant: Finding["invariant"], subject: string, what: string): void {
    // Processes then act on revisions that the checks do not get.
    if (invariant.startsWith("A") && this.restores?.isLosing) return;
    this.findings.push({ invariant, revision: 0, subject, what });
  }

  /** Runs a method. */
  async during<T>(start: MethodStart, method: (run: MethodRun) => Promise<T>): Promise<T> {
    const { id, life, node, fence } = start;
    const call = this.#calls.get(`${node}/${id}`) ?? { acceptedAt: this.now, fence };
    const generation = this.generationOf(id, fence);
    const [number, kind] = [this.runs.length, this.kindOf(id)];
    const isUnrecorded = life.link?.isInDoubt === true;
    const isUndisturbed = life.link?.span() ?? (() => true);
    const run: MethodRun = {
      ...start,
      number,
      kind,
      generation,
      call,
      isUnrecorded,
      isUndisturbed,
    };
    this.#scheduler.note(`${life.name} begins ${id}: ${JSON.stringify(start.job)}`);
    if (!isUnrecorded) this.events.emit("begin", run);
    this.runs.push(run);
    try {
      const result = await method(run);
      run.end = "returned";
      return result;
    } finally {
      run.end ??= "threw";
      this.#scheduler.note(`${life.name} ends ${id}: ${run.end}`);
    }
  }

  /** A method takes its node down. */
  reboots(run: MethodRun): void {
    if (run.isUnrecorded || run.life.link?.isInDoubt) return;
    run.hasRebooted = true;
    this.events.emit("reboot", run);
    this.down.set(run.node, run);
  }

  /** Takes one revision. */
  step(batch: WatchBatch): void {
    const steps = this.history.step(batch);
    for (const event of batch.events) {
      if (event.type !== "put") continue;
      if (/^agent\/\w/.test(event.key)) this.#registers(event.entry);
      const acceptance = event.key.startsWith("accepted/") && acceptanceIn(event.entry);
      if (acceptance) this.#records(acceptance);
    }
    for (const step of steps) {
      const { id, before, next, revision, task } = step;
      if (task.spec) this.#kinds.set(id, task.spec.name);
      // A retry with a new input removes the steps of a workflow, which starts them again.
      if (!next || (next.generation ?? 1) > (before?.generation ?? 1)) {
        this.#retries.set(id, [...(this.#retries.get(id) ?? []), revision]);
      }
      this.#scheduler.note(`${id} is ${next?.state} ${next?.error?.code ?? ""}`);
      this.events.emit("change", step);
    }
  }

  /** Returns a function that tells whether no restore has met the time from now on. */
  span(): () => boolean {
    const history = this.restores?.history;
    return () => this.restores?.begun === history;
  }

  kindOf(id: string): string {
    return this.history.tasks.get(id)?.spec?.name ?? this.#kinds.get(id) ?? "";
  }

  /** The present input of a task. */
  jobOf(id: string): Job {
    return this.history.tasks.get(id)?.spec?.input as Job;
  }

  generationOf(id: string, asOf: Revision = Infinity): number {
    return 1 + (this.#retries.get(id) ?? []).filter((revision) => revision <= asOf).length;
  }

  openTasks(): OpenTask[] {
    return [...this.history.tasks].flatMap(([id, { spec, state }]) => {
      if (!spec || (state && isFinal(state.state))) return [];
      return { id, kind: spec.name, job: this.jobOf(id), generation: this.generationOf(id) };
    });
  }

  /** Whether the operator has given up the node of a run since it accepted the call. */
  isForgotten({ node, call }: MethodRun): boolean {
    return [...this.forgets].some((each) => each.node === node && each.until >= call.acceptedAt);
  }

  /** Whether a method is running on a node that is not presumed dead. */
  isActive(run: MethodRun): boolean {
    if (run.isUnrecorded || run.end || run.life.dead) return false;
    return !run.call.isLost && !this.isForgotten(run);
  }

  #registers({ key, value }: Entry): void {
    const node = nameOfKey(key);
    const { incarnation } = JSON.parse(Buffer.from(value).toString());
    if (incarnation !== this.#incarnations.get(node)) this.down.delete(node);
    this.#incarnations.set(node, incarnation);
  }

  #records(acceptance: Acceptance): void {
    const { agent, id, record } = acceptance;
    const key = `${agent}/${id}`;
    const call = this.#calls.get(key);
    if (record.end) {
      if (call && record.end.is === "lost") call.isLost = true;
      if (call && record.end.is === "result") call.resultAt ??= acceptance.revision;
      this.events.emit("end", acceptance);
    } else if (call?.fence !== record.fence) {
      this.#calls.set(key, { acceptedAt: this.now, fence: record.fence });
      this.events.emit("accept", acceptance);
    }
  }
}
