/** The facts of a cluster: what the store's history shows, and what handlers really do. */
import { EventEmitter } from "node:events";
import type { WatchBatch, WatchEvent } from "../../src/store/store.ts";
import { isHeartbeatKey, nameOfKey } from "../../src/task/keys/keyspace.ts";
import { parsePermitKey } from "../../src/task/keys/limit-keys.ts";
import { decodeReady } from "../../src/task/records/decode.ts";
import { waitingKey } from "../../src/task/records/index-entries.ts";
import type { SpecRecord } from "../../src/task/records/records.ts";
import { isFinal } from "../../src/task/records/state.ts";
import type { Network } from "../network/network.ts";
import type { Finding, Invariant } from "../oracle/finding.ts";
import { HistoryCheck } from "../oracle/history-check.ts";
import type { TaskStep } from "../oracle/task-step.ts";
import { hadFault } from "../promises/faults.ts";
import type { Member } from "./member.ts";
import { Permits } from "./permits.ts";

const AFTER_RESTORE_MS = 15_000;

/** A task, from when it becomes ready until its handler starts. */
export interface Waiting {
  readonly spec: SpecRecord;
  key: string;
  /** When its ready entry was last written. */
  readyAt: number;
  /** Since when its limits have allowed it without a break; `undefined` while they do not. */
  allowedAt?: number | undefined;
  /** The worker that has taken it. */
  holder?: Member | undefined;
}

interface Events {
  /** Something has changed that may let a task start, or keep it from starting. */
  change: [];
  /** The handler of a task starts. */
  start: [task: Waiting];
  /** A take has got a permit of this semaphore that was never free. */
  handover: [task: Waiting, taker: Member, semaphore: string];
}

/** The facts and the findings of one world. */
export class Journal {
  readonly events: EventEmitter<Events> = new EventEmitter();
  readonly history: HistoryCheck = new HistoryCheck();
  readonly findings: Finding[] = this.history.findings;
  readonly waiting: Map<string, Waiting> = new Map();
  readonly network: Network;
  readonly members: readonly Member[];
  /** The worker of each task's last handler. */
  readonly ranOn: Map<string, Member> = new Map();
  takes = 0;
  ends = 0;
  readonly #permits = new Permits((id) => this.#memberOf(id)?.health === "responsive");
  /** The last time at which a frozen or dead worker was registered; infinite while one is. */
  #unresponsiveUntil = Number.NEGATIVE_INFINITY;

  constructor(network: Network, members: readonly Member[]) {
    this.network = network;
    this.members = members;
    network.listen((batch) => this.#step(batch));
  }

  get now(): number {
    return this.network.scheduler.now;
  }

  /** Whether a frozen or dead worker has been registered at any moment since then. */
  hadUnresponsive(since: number): boolean {
    return this.#unresponsiveUntil >= since;
  }

  /** The tasks that no worker has taken. */
  ready(): Waiting[] {
    return [...this.waiting.values()].filter(({ holder }) => !holder);
  }

  fail(invariant: Invariant, subject: string, what: string): void {
    // The times of M1 and M5 assume a store that answers promptly.
    const recently = { from: this.now - AFTER_RESTORE_MS, until: this.now };
    const { journal } = this.network.recorder;
    if (invariant.startsWith("M") && hadFault(journal, "restore", recently)) return;
    const { revision } = this.network.storage;
    const workers = `At ${this.now.toFixed(0)}: ${this.members.join(", ")}`;
    this.findings.push({ invariant, revision, subject, what: `${what}. ${workers}` });
  }

  /**
   * The facts of a task for a finding. Its ready key shows the queue, and the shard or subqueue.
   */
  describe({ spec, key, readyAt, holder }: Waiting): string {
    const last = this.ranOn.get(spec.id);
    const facts = [
      `${spec.name}, priority ${spec.priority}, ${key}, ready at ${readyAt.toFixed(0)}`,
      last && `last ran on ${last.name}`,
      holder && `taken by ${holder.name}`,
    ];
    return `(${facts.filter(Boolean).join(", ")})`;
  }

  /** A handler uses a slot until the result is disposed of. */
  begin(member: Member, id: string): Disposable {
    const handler = { queue: this.history.tasks.get(id)?.spec?.queue ?? "" };
    const task = this.waiting.get(id);
    if (task?.holder === member) {
      this.waiting.delete(id);
      this.events.emit("start", task);
    }
    this.ranOn.set(id, member);
    member.handlers.add(handler);
    this.note(member, `starts ${id}`);
    return {
      [Symbol.dispose]: () => {
        member.handlers.delete(handler);
        this.note(member, `ends ${id}`);
      },
    };
  }

  /** Call it after each change of a member. */
  note(member: Member, what: string): void {
    this.network.scheduler.note(`[${member}] ${what}`);
    this.#changed();
  }

  #changed(): void {
    const hasUnresponsive = this.members.some(({ id, health }) => id && health !== "responsive");
    this.#unresponsiveUntil = hasUnresponsive
      ? Number.POSITIVE_INFINITY
      : Math.min(this.#unresponsiveUntil, this.now);
    for (const task of this.waiting.values()) {
      task.allowedAt = this.#permits.allow(task.spec) ? (task.allowedAt ?? this.now) : undefined;
    }
    this.events.emit("change");
  }

  #step(batch: WatchBatch): void {
    const steps = this.history.step(batch);
    const events = batch.events.filter(({ key }) => !isHeartbeatKey(key));
    for (const event of events) {
      if (event.key.startsWith("worker/")) this.#applyWorker(event);
      else if (event.key.startsWith("ready/")) this.#applyReady(event);
    }
    for (const semaphore of this.#permits.step(events, steps)) {
      this.fail("W8", semaphore, "more tasks are in progress than its limit allows");
    }
    const taken = steps.flatMap((step) => this.#applyState(step) ?? []);
    this.#changed();
    for (const task of taken) this.#noteHandover(task, steps);
  }

  #noteHandover(task: Waiting, steps: readonly TaskStep[]): void {
    const got = steps.find(({ id }) => id === task.spec.id)?.next?.permits;
    const key = got?.find((each) => steps.some(({ before }) => before?.permits?.includes(each)));
    const semaphore = key && parsePermitKey(key)?.semaphore;
    if (semaphore && task.holder) this.events.emit("handover", task, task.holder, semaphore);
  }

  #applyWorker({ type, key }: WatchEvent): void {
    const id = nameOfKey(key);
    const known = this.#memberOf(id);
    if (known && type === "delete") {
      known.id = undefined;
      this.network.scheduler.note(`[${known}] is no longer ${id}`);
    } else if (!known && type === "put") {
      const writer = this.network.writer?.process.name;
      const member = this.members.find(({ name }) => writer?.startsWith(`${name}.`));
      if (member) member.id = id;
    }
  }

  #applyReady(event: WatchEvent): void {
    if (event.type === "delete") return;
    const { id } = decodeReady(event.entry.value);
    const spec = this.history.tasks.get(id)?.spec;
    if (!spec) return;
    const entry = { key: event.key, readyAt: this.now, holder: undefined };
    // The wait of a task that is given back continues.
    const known = this.waiting.get(id);
    if (known) Object.assign(known, entry);
    else this.waiting.set(id, { spec, ...entry });
  }

  /** Returns the task if this step takes it. */
  #applyState({ id, before, next, task: { spec } }: TaskStep): Waiting | undefined {
    if (next?.state === "pending") return undefined;
    if (next?.state !== "running" || !spec) {
      if (next && isFinal(next.state)) this.ends += 1;
      this.waiting.delete(id);
      return undefined;
    }
    if (before?.state === "running") return undefined;
    this.takes += 1;
    // A task may be taken in the commit that makes it ready.
    const key = waitingKey(spec, before);
    const task: Waiting = this.waiting.get(id) ?? { spec, key, readyAt: this.now };
    task.holder = this.#memberOf(next.worker ?? "");
    this.waiting.set(id, task);
    return task;
  }

  #memberOf(id: string): Member | undefined {
    return this.members.find((member) => member.id === id);
  }
}
