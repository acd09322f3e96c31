import { isDeepStrictEqual } from "node:util";
import type { Revision, WatchBatch, WatchEvent } from "../../src/store/store.ts";
import { claimOf } from "../../src/task/define/claim.ts";
import { parseAcceptanceKey, parseCallKey } from "../../src/task/keys/call-keys.ts";
import {
  expireKey,
  idOfDueKey,
  idOfExpireKey,
  inFlightKey,
  isHeartbeatKey,
  nameOfKey,
  parseFailedKey,
  parseTaskKey,
} from "../../src/task/keys/keyspace.ts";
import { currentState } from "../../src/task/records/current.ts";
import {
  decodeClaim,
  decodeExpire,
  decodeInFlight,
  decodeReady,
  decodeSpec,
  decodeState,
} from "../../src/task/records/decode.ts";
import type { WorkerRecord } from "../../src/task/records/process-records.ts";
import { decodeWorker } from "../../src/task/records/process-records.ts";
import { decodeQueue } from "../../src/task/records/queue-record.ts";
import type { SpecRecord } from "../../src/task/records/records.ts";
import { isFinal } from "../../src/task/records/state.ts";
import type { StateRecord } from "../../src/task/records/state-record.ts";
import { mayFollow } from "../../test/support/transitions.ts";
import type { Finding, Invariant } from "./finding.ts";
import { isNoted, type TaskNow, type TaskStep, undoes } from "./task-step.ts";

/**
 * Replays a storage's history revision by revision and reports violations of a task's life cycle:
 * exactly one index key that matches its state, legal transitions, counted attempts, a worker's
 * list that covers its running tasks, nothing taken from a paused queue, and a unique key held
 * exactly as long as the task lives.
 */
export class HistoryCheck {
  readonly findings: Finding[] = [];
  readonly tasks = new Map<string, TaskNow>();
  readonly #inFlight = new Map<string, ReadonlySet<string>>();
  readonly #workers = new Map<string, WorkerRecord>();
  /** Queues with a limit of running tasks. */
  readonly #bounded = new Set<string>();
  readonly #paused = new Set<string>();
  readonly #readyIds = new Map<string, string>();
  /** The tasks listed by each shared expire entry. */
  readonly #listings = new Map<string, readonly string[]>();
  /** The tasks whose removal has begun. */
  readonly #removing = new Set<string>();
  readonly #nonces = new Set<string>();
  /** The tasks of which an agent has ever accepted a call. */
  readonly #atNodes = new Set<string>();
  /** The task that holds a key under `unique/`, and the key that a task holds. */
  readonly #holders = new Map<string, string>();
  readonly #held = new Map<string, string>();
  /**
   * The running tasks whose spec this revision writes, and whether that starts them over, begins
   * their undo or only adds limits. Then it must end their attempt, too.
   */
  readonly #rewritten = new Map<string, boolean>();

  /** Replays the whole history. */
  run(log: readonly WatchBatch[]): void {
    for (const batch of log) this.step(batch);
  }

  /** Replays one revision; returns its changes of states. */
  step({ revision, events }: WatchBatch): TaskStep[] {
    const steps = new Map<string, TaskStep>();
    const touched = new Set<string>();
    for (const event of events) {
      for (const id of this.#apply(event, steps)) touched.add(id);
    }
    for (const step of steps.values()) this.#checkStep(step);
    for (const [id, isLast] of this.#rewritten) {
      if (isLast && this.#task(id).state?.state !== "running") continue;
      this.#find("I3", revision, id, "its spec was written while it ran");
    }
    this.#rewritten.clear();
    for (const id of touched) this.#checkIndex(revision, id);
    // Changes are judged by the workers and pauses before the revision.
    for (const event of events) this.#applyToAll(event);
    for (const id of touched) if (isGone(this.#task(id))) this.tasks.delete(id);
    return [...steps.values()];
  }

  /** Whether the worker is registered. */
  isAlive(worker: string): boolean {
    return this.#workers.has(worker);
  }

  /** Whether this is a worker, and not a user who takes tasks by hand. */
  takes(worker: string): boolean {
    return (this.#workers.get(worker)?.concurrency ?? 0) > 0;
  }

  /**
   * Queues from which a worker with a free slot takes. `zombies` names a worker for each slot that
   * is occupied in addition. Excludes queues with a limit of running tasks, and all of them while a
   * task has to run alone. `spare`: how many slots must stay free, if there are several.
   */
  openQueues(zombies: readonly string[], spare = 0): ReadonlySet<string> {
    const busy = [...zombies];
    for (const { state } of this.tasks.values()) {
      if (state?.accused && !isFinal(state.state)) return new Set();
      if (state?.state === "running") busy.push(state.worker ?? "");
    }
    const free = [...this.#workers].filter(([worker, { concurrency }]) => {
      const slots = Math.max(Math.min(1, concurrency), concurrency - spare);
      return busy.filter((each) => each === worker).length < slots;
    });
    const queues = free.flatMap(([, worker]) => worker.queues);
    return new Set(queues.filter((queue) => !this.#bounded.has(queue)));
  }

  /** Applies an event; returns the ids of the tasks concerned. */
  #apply(event: WatchEvent, steps: Map<string, TaskStep>): readonly string[] {
    const { key } = event;
    // Heartbeats of the Beat belong to no task.
    if (isHeartbeatKey(key)) return [];
    const taskKey = parseTaskKey(key);
    if (taskKey) {
      if (taskKey.part === "spec") this.#applySpec(event, taskKey.id);
      else if (taskKey.part === "state") this.#applyState(event, taskKey.id, steps);
      return [taskKey.id];
    }
    if (key.startsWith("removing/")) {
      this.#removing[event.type === "put" ? "add" : "delete"](key.slice("removing/".length));
    }
    if (key.startsWith("ready/")) return this.#applyReady(event);
    if (key.startsWith("unique/")) return this.#applyUnique(event);
    if (key.startsWith("due/")) return this.#applyIndex(event, idOfDueKey(key), "due");
    if (key.startsWith("call/")) return this.#applyIndex(event, parseCallKey(key)?.id, "calls");
    if (key.startsWith("expire/")) return this.#applyExpire(event);
    if (key.startsWith("failed/")) {
      return this.#applyIndex(event, parseFailedKey(key)?.id, "failed");
    }
    if (key.startsWith("hand/")) return this.#applyInFlight(event);
    return [];
  }

  #applyToAll(event: WatchEvent): void {
    const { key } = event;
    if (isHeartbeatKey(key)) return;
    if (key.startsWith("accepted/")) this.#atNodes.add(parseAcceptanceKey(key)?.id ?? "");
    else if (key.startsWith("queue/")) {
      const queue = nameOfKey(key);
      const record = event.type === "put" ? decodeQueue(event.entry.value) : undefined;
      if (record?.paused) this.#paused.add(queue);
      else this.#paused.delete(queue);
      if (record?.concurrency) this.#bounded.add(queue);
      else this.#bounded.delete(queue);
    } else if (key.startsWith("worker/")) {
      const worker = nameOfKey(key);
      if (event.type === "put") this.#workers.set(worker, decodeWorker(event.entry.value));
      else this.#workers.delete(worker);
    }
  }

  #applySpec(event: WatchEvent, id: string): void {
    const task = this.#task(id);
    // The worker that applies a definition does so as it gives the task back.
    const next = event.type === "put" ? decodeSpec(event.entry.value) : undefined;
    const isDefined = task.spec?.byName && !next?.byName;
    if (next && task.state?.state === "running" && !isDefined) {
      const isLast = (next.round ?? 1) > (task.spec?.round ?? 1) || next.ending !== undefined;
      this.#rewritten.set(id, isLast || onlyGainsLimits(task.spec, next));
    }
    task.spec = next;
  }

  #applyState(event: WatchEvent, id: string, steps: Map<string, TaskStep>): void {
    const task = this.#task(id);
    const before = task.state;
    const beforeRevision = task.stateRevision;
    task.state = event.type === "put" ? decodeState(event.entry.value) : undefined;
    task.stateRevision = event.type === "put" ? event.modRevision : 0;
    const { modRevision: revision } = event;
    const isAtNode = this.#atNodes.has(id);
    steps.set(id, { revision, id, before, beforeRevision, next: task.state, task, isAtNode });
  }

  #applyReady(event: WatchEvent): string[] {
    const { key } = event;
    if (event.type === "delete") {
      const id = this.#readyIds.get(key) ?? "";
      this.#readyIds.delete(key);
      this.#task(id).ready.delete(key);
      return [id];
    }
    const { id, attempt } = decodeReady(event.entry.value);
    this.#readyIds.set(key, id);
    this.#task(id).ready.set(key, { revision: event.modRevision, attempt });
    return [id];
  }

  #applyExpire(event: WatchEvent): readonly string[] {
    const { key, modRevision } = event;
    const id = idOfExpireKey(key);
    if (!id?.startsWith("#")) return this.#applyIndex(event, id, "expire");
    const before = this.#listings.get(key) ?? [];
    const ids = event.type === "put" ? (decodeExpire(event.entry.value).ids ?? []) : [];
    for (const each of before) this.#task(each).listed.delete(key);
    for (const each of ids) this.#task(each).listed.set(key, modRevision);
    if (event.type === "put") this.#listings.set(key, ids);
    else this.#listings.delete(key);
    return [...before, ...ids];
  }

  #applyIndex(
    event: WatchEvent,
    id: string | undefined,
    index: "due" | "calls" | "expire" | "failed",
  ): string[] {
    if (id === undefined) {
      this.#find("I2", event.modRevision, event.key, "the key is not ours");
      return [];
    }
    const keys = this.#task(id)[index];
    if (event.type === "put") keys.add(event.key);
    else keys.delete(event.key);
    return [id];
  }

  #applyUnique(event: WatchEvent): string[] {
    const { key } = event;
    const before = this.#holders.get(key);
    this.#holders.delete(key);
    if (before !== undefined) this.#held.delete(before);
    const claim = event.type === "put" ? decodeClaim(event.entry.value) : undefined;
    // The entry of a task with `replace` outlives it; `sim/replace` checks what that is for.
    const holder = claim?.checkAt === undefined ? claim?.id : undefined;
    if (holder !== undefined) {
      this.#holders.set(key, holder);
      this.#held.set(holder, key);
    }
    return [before, holder].filter((id) => id !== undefined);
  }

  #applyInFlight(event: WatchEvent): readonly string[] {
    const { key } = event;
    const held = this.#inFlight.get(key) ?? new Set<string>();
    if (event.type === "put") {
      const { queues } = decodeInFlight(event.entry.value);
      this.#inFlight.set(key, new Set(Object.values(queues).flat()));
    } else this.#inFlight.delete(key);
    return [...held];
  }

  /** Checks one transition between states. */
  #checkStep(step: TaskStep): void {
    if (isNoted(step)) return;
    const { revision, id, before, next, task } = step;
    const find = (invariant: Invariant, what: string) => this.#find(invariant, revision, id, what);
    const from = (task.spec ? currentState(task.spec, before) : before)?.state ?? "pending";
    if (!next) {
      if (task.spec) find("I3", "its state was deleted");
      if (from === "running") find("I3", "it was removed while it ran");
      return;
    }
    if (from === "running" && next.state === "running" && step.isAtNode) {
      if (this.isAlive(before?.worker ?? "")) find("I4", "it was adopted from a live worker");
      if (next.attempt !== before?.attempt) find("I3", "its adoption began another attempt");
      return;
    }
    // A resolve gives a failed task its result, without a new generation. A step may also have been
    // cancelled, or have expired. A task with `atMostOnce` may have been cancelled.
    const isInterrupted = from === "cancelled" && Boolean(task.spec?.atMostOnce || before?.began);
    const hasFailed = task.spec?.parent
      ? isFinal(from) && from !== "succeeded"
      : from === "failed" || isInterrupted;
    const queue = before?.queue ?? task.spec?.queue ?? "";
    const waitsPaused = (from === "pending" || from === "scheduled") && this.#paused.has(queue);
    const isResolved = (hasFailed || waitsPaused) && next.state === "succeeded" && !!next.resolved;
    // Only a task that waits for a step can be taken together with the end of that step.
    const isEarly = from === "scheduled" && next.state === "running" && !before?.asleep;
    if (isEarly || !(isResolved || mayFollow(from, next.state))) {
      find("I3", `${from} was followed by ${next.state}`);
    }
    const counted = next.attempt - (before?.attempt ?? 0);
    const takes = next.state === "running";
    const waits = next.state === "pending" || next.state === "scheduled";
    const released = from === "running" && waits && counted === -1;
    if (counted !== (takes ? 1 : 0) && !released) {
      find("I3", `its attempts changed by ${counted}`);
    }
    const generations = (next.generation ?? 1) - (before?.generation ?? 1);
    if (generations !== (isFinal(from) && !isResolved ? 1 : 0)) {
      find("I3", `its generation grew by ${generations}`);
    }
    if (generations === 0 && notFailed(next) < notFailed(before)) {
      find("I3", "it forgot lost workers");
    }
    if (takes) this.#checkTake(revision, id, next, task);
  }

  #checkTake(revision: Revision, id: string, { worker, hand, queue }: StateRecord, task: TaskNow) {
    const find = (what: string) => this.#find("I4", revision, id, what);
    const from = queue ?? task.spec?.queue ?? "";
    if (this.#paused.has(from)) find(`it was taken from ${from}, which was paused`);
    const nonce = `${worker}/${hand}/${id}`;
    if (this.#nonces.has(nonce)) find(`it was taken twice in one batch, ${nonce}`);
    this.#nonces.add(nonce);
    if (!this.#workers.has(worker ?? "")) find(`${worker} took it but was not alive`);
  }

  /** Checks what must be true of a task after every revision. */
  #checkIndex(revision: Revision, id: string): void {
    const { spec, state, stateRevision, ready, due, calls, failed } = this.#task(id);
    const name = spec ? currentState(spec, state).state : "removed";
    const find = (what: string) => this.#find("I2", revision, id, `${name}: ${what}`);
    const ended = name !== "removed" && state !== undefined && isFinal(state.state);
    if (ready.size !== (name === "pending" ? 1 : 0)) find(`${ready.size} ready entries`);
    if (due.size !== (name === "scheduled" ? 1 : 0)) find(`${due.size} due entries`);
    const called = name === "scheduled" && state?.calls ? 1 : 0;
    if (calls.size !== called) find(`${calls.size} entries for an agent`);
    const entries = expireEntries(this.#task(id));
    // A step is removed together with its parent.
    const own = spec?.parent ? 0 : 1;
    if (entries !== (ended ? own : 0)) find(`${entries} expire entries`);
    // A failed undo needs a person, even in a step.
    const letters = name === "failed" ? Number(own === 1 || undoes(state)) : 0;
    const isHidden = failed.size === 0 && this.#removing.has(id);
    if (failed.size !== letters && !isHidden) find(`${failed.size} dead letters`);
    if (name === "removed" && state) find("it has a state");
    this.#checkUnique(revision, id);
    for (const { revision: written, attempt } of ready.values()) {
      if ((attempt === undefined) !== (state === undefined))
        find("its ready entry contradicts its state");
      if (state && written !== stateRevision) find("its ready entry cannot be taken");
    }
    if (state?.state !== "running") return;
    const inFlight = this.#inFlight.get(inFlightKey(state.worker ?? "", state.hand ?? -1));
    if (!inFlight?.has(id)) find("no hand lists it");
  }

  #checkUnique(revision: Revision, id: string): void {
    const { spec, state } = this.#task(id);
    // The entry of a task with `replace` outlives it; `sim/replace` checks those.
    if (spec?.replace) return;
    const lives = spec?.unique !== undefined && !isFinal(currentState(spec, state).state);
    const wanted = lives ? claimOf(spec) : undefined;
    const held = this.#held.get(id);
    if (held !== wanted) this.#find("I12", revision, id, `it holds ${held}, not ${wanted}`);
  }

  #task(id: string): TaskNow {
    let task = this.tasks.get(id);
    if (!task) {
      const none = () => new Set<string>();
      const sets = { due: none(), calls: none(), expire: none(), failed: none() };
      const nothing = { spec: undefined, state: undefined, stateRevision: 0 };
      task = { ...nothing, ready: new Map(), listed: new Map(), ...sets };
      this.tasks.set(id, task);
    }
    return task;
  }

  #find(invariant: Invariant, revision: Revision, subject: string, what: string): void {
    this.findings.push({ invariant, revision, subject, what });
  }
}

/** Attempts that do not count for the retry policy. */
function notFailed({ lost = 0, spent = 0 }: Partial<StateRecord> = {}): number {
  return lost + spent;
}

/**
 * Entries that make the sweeper remove the task in its current state: its own, and those of the
 * same revision.
 */
function expireEntries({ state, stateRevision, expire, listed }: TaskNow): number {
  const minute = expireKey(state?.expireAt ?? 0, "");
  const sharing = [...listed].filter(
    ([key, revision]) => revision === stateRevision && key.startsWith(minute),
  );
  return expire.size + sharing.length;
}

/** Whether a spec has gained limits, as after a deploy, and has kept its own and all else. */
function onlyGainsLimits(before: SpecRecord | undefined, next: SpecRecord): boolean {
  const { limits: own = [], ...rest } = before ?? next;
  const { limits = [], ...nextRest } = next;
  const keepsOwn = isDeepStrictEqual(limits.slice(0, own.length), own);
  return limits.length > own.length && keepsOwn && isDeepStrictEqual(rest, nextRest);
}

function isGone({ spec, state, ready, due, calls, expire, failed }: TaskNow): boolean {
  const keys = ready.size + due.size + calls.size + expire.size + failed.size;
  return spec === undefined && state === undefined && keys === 0;
}
