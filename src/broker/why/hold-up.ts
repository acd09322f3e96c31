/**
 * Finds the root cause of a task's wait, for `why` and the diagnosis. For example, task A waits for
 * a limit whose only permit workflow B holds, and B waits for its step C, which no worker knows.
 * Then C is the "hold-up" of A.
 *
 * The search goes from a waiting task to the holders of its full limits, and from a sleeping
 * workflow to its steps, until it finds a task that cannot go on. A task that sleeps, runs normally
 * or waits for a planned reboot is no hold-up. Each task and limit is visited once, so the search
 * ends on a cycle; `DeadlockSearch` reports those.
 */

import { ageText } from "../../base/time/duration.ts";
import { sampleSize } from "../../store/sampling.ts";
import type { Store } from "../../store/store.ts";
import { successorLimitOf } from "../../task/define/limit-options.ts";
import { decodeSelector } from "../../task/nodes/node-selector.ts";
import { readWorkers } from "../../task/read/live-workers.ts";
import { readOutline } from "../../task/read/outline.ts";
import { listRunning } from "../../task/read/running-view.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { readTimesByType } from "../../task/read/usual-times.ts";
import { viewOf } from "../../task/read/view.ts";
import { currentState } from "../../task/records/current.ts";
import { limitsToPass } from "../../task/records/index-entries.ts";
import { hasHolders, type LimitRecord } from "../../task/records/limit-record.ts";
import { listNodes, type NodeView } from "../nodes/list.ts";
import { isRebooting } from "../nodes/reboots.ts";
import { type PausedTasksOf, pausedTasksIn } from "../queues/paused-tasks.ts";
import { readQueueSettings } from "../queues/queue-settings.ts";
import type { WorkView } from "../queues/work-view.ts";
import { holdersOf } from "./limit-holders.ts";
import { waitsForParty } from "./party-waits.ts";
import { because, type RedactTask, type WhyCode, type WhyReason, withError } from "./reason.ts";
import { GRACE_MS, needsAction } from "./rules.ts";
import { allowanceOf } from "./too-long.ts";
import { isPostponedOften, longUnavailableNodes, whyPostponedCall } from "./why-postponed-call.ts";
import { whyScheduled } from "./why-scheduled.ts";
import { obstaclesTo } from "./why-waiting.ts";

/** The most tasks that one search reads. `sampleSize` picks one of the two numbers. */
const READS_MAX = { full: 40, small: 12 };
/** The most steps and limits that a search follows in a row. */
const DEPTH_MAX = 8;
/** A task counts as failing persistently after this many failures; fewer are routine. */
const FAILURES_MIN = 3;

const PAUSES: readonly WhyCode[] = ["paused", "type-paused", "limit-paused"];
const NO_NODE: readonly WhyCode[] = [
  "agent-away",
  "agent-drained",
  "agent-unreachable",
  "no-such-agent",
];

/** A task that cannot go on, and that others wait for. */
export interface HoldUp {
  readonly task: StoredTask;
  readonly reason: WhyReason;
  /**
   * True if the wait is not expected to end by itself: the task's trouble has lasted, and every
   * other holder of a limit on the path to it is blocked too.
   */
  readonly blocks: boolean;
}

/** The live workers and running tasks, which a search reads at most once. */
type Work = Pick<WorkView, "workers" | "running">;

/** One search. `redact` removes from a task what the reader of the reasons may not see. */
export class HoldUpSearch {
  readonly #store: Store;
  readonly #now: number;
  readonly #redact: RedactTask;
  /** The results by task or limit. An entry is `undefined` during its visit, which ends cycles. */
  readonly #visited = new Map<string, HoldUp | undefined>();
  readonly #pausedIn: PausedTasksOf;
  #readsLeft: number;
  #work: Work | undefined;
  #nodes: readonly NodeView[] | undefined;

  constructor(store: Store, now: number, redact: RedactTask, work?: WorkView) {
    this.#store = store;
    this.#now = now;
    this.#redact = redact;
    this.#work = work;
    this.#pausedIn = pausedTasksIn(store, work?.pausedTypes);
    this.#readsLeft = sampleSize(store, READS_MAX);
  }

  /** If `reason` says that `task` waits for a full limit, finds the hold-up among its holders. */
  async behindLimit(task: StoredTask, reason: WhyReason, depth = 0): Promise<HoldUp | undefined> {
    const limit = fullLimitOf(task, reason);
    if (!limit) return undefined;
    return this.#once(`limit ${limit.name} ${limit.key}`, async () => {
      const holdUps: (HoldUp | undefined)[] = [];
      for (const { id } of await holdersOf(this.#store, limit)) {
        holdUps.push(await this.#visit(id, depth));
      }
      const worst =
        holdUps.find((each) => each?.blocks) ?? holdUps.find((each) => each !== undefined);
      return worst && { ...worst, blocks: holdUps.every((each) => each?.blocks) };
    });
  }

  /** What holds up one of the steps that a workflow waits for. */
  async amongSteps({ state }: StoredTask, depth = 0): Promise<HoldUp | undefined> {
    return firstBlocking(state?.asleep?.on ?? [], (id) => this.#visit(id, depth));
  }

  async obstaclesTo(task: StoredTask): Promise<readonly WhyReason[]> {
    const store = this.#store;
    this.#work ??= { running: await listRunning(store), workers: await readWorkers(store) };
    const { queue } = viewOf(task);
    const { record: settings } = await readQueueSettings(store, queue);
    const pausedTasks = await this.#pausedIn(queue);
    const { workers, running } = this.#work;
    const snapshot = { settings, pausedTasks, workers, running: running.tasks };
    return obstaclesTo(store, this.#now, task, snapshot);
  }

  async #once(key: string, find: () => Promise<HoldUp | undefined>): Promise<HoldUp | undefined> {
    if (!this.#visited.has(key)) {
      this.#visited.set(key, undefined);
      this.#visited.set(key, await find());
    }
    return this.#visited.get(key);
  }

  /** Reads a task, and returns the hold-up that it is or that it waits for, if any. */
  #visit(id: string, depth: number): Promise<HoldUp | undefined> {
    return this.#once(`task ${id}`, async () => {
      if (depth === DEPTH_MAX || this.#readsLeft === 0) return undefined;
      this.#readsLeft -= 1;
      const task = await readOutline(this.#store, id);
      if (!task) return undefined;
      switch (currentState(task.spec, task.state).state) {
        case "pending":
          return (await this.#holdUpOfPending(task, depth + 1)) ?? this.#holdUpDuringRetry(task);
        case "scheduled":
          return this.#holdUpOfScheduled(task, depth + 1);
        case "running":
          return (await this.#holdUpDuringRetry(task)) ?? this.#holdUpOfRunning(task);
        default:
          return undefined;
      }
    });
  }

  /** A pending task is a hold-up if it is paused or cannot start. Else its limits are followed. */
  async #holdUpOfPending(task: StoredTask, depth: number): Promise<HoldUp | undefined> {
    const reasons = await this.obstaclesTo(task);
    const isPause = (each: WhyReason) => PAUSES.includes(each.code) && !waitsForParty(task, each);
    const reason = reasons.find((each) => needsAction(each) || isPause(each));
    const since = task.state?.at ?? task.spec.dueAt ?? task.spec.createdAt;
    if (reason) return { task, reason, blocks: this.#isPastGrace(since) };
    return firstBlocking(reasons, (each) => this.behindLimit(task, each, depth));
  }

  /**
   * A sleeping workflow is followed to its steps. Another scheduled task is a hold-up if it is
   * broken, lacks its node, waits for a retry, or is postponed again and again by its `beforeCall`.
   */
  async #holdUpOfScheduled(task: StoredTask, depth: number): Promise<HoldUp | undefined> {
    const { asleep } = task.state ?? {};
    if (asleep && !asleep.failing) return this.amongSteps(task, depth);
    const view = this.#redact(viewOf(task));
    const [reason] = await whyScheduled(this.#store, this.#now, task, view);
    if (!reason) return undefined;
    if (needsAction(reason)) return { task, reason, blocks: true };
    if (NO_NODE.includes(reason.code)) return this.#holdUpWithoutNode(task, reason);
    if (asleep?.failing) {
      const { tries = 0, blocked, error } = asleep.failing;
      const keepsFailing = tries >= FAILURES_MIN && !error.noAlert;
      return { task, reason, blocks: Boolean(blocked) || keepsFailing };
    }
    if (reason.code === "retry-later") return { task, reason, blocks: this.#keepsFailing(task) };
    if (reason.code !== "put-off" || !(await isPostponedOften(this.#store, this.#now, task)))
      return;
    return { task, reason, blocks: await this.#isAnyNodeUnavailable() };
  }

  async #holdUpWithoutNode(task: StoredTask, reason: WhyReason): Promise<HoldUp | undefined> {
    const nodes = (await this.#listNodes()).filter((node) => waitsForNode(task, node));
    if (nodes.some(isRebooting)) return undefined;
    const since = Math.max(task.spec.createdAt, ...nodes.map((node) => Number(node.offSince ?? 0)));
    return { task, reason, blocks: this.#isPastGrace(since) };
  }

  /** A task that keeps failing or being postponed is a hold-up even during its next try. */
  async #holdUpDuringRetry(task: StoredTask): Promise<HoldUp | undefined> {
    const redacted = this.#redact(viewOf(task));
    if (await isPostponedOften(this.#store, this.#now, task)) {
      const reason = await whyPostponedCall(this.#store, this.#now, redacted);
      return { task, reason, blocks: await this.#isAnyNodeUnavailable() };
    }
    const last = task.attempts.at(-1);
    if (!last?.error || !this.#keepsFailing(task)) return undefined;
    // If this try has been pending or running for long, the failures no longer explain the wait.
    if (this.#isPastGrace(task.state?.at ?? 0)) return undefined;
    const text = "It keeps failing, and is being tried again";
    const reason = because("retry-later", text, `etask tasks get ${task.id}`);
    return { task, reason: withError(reason, redacted.error), blocks: true };
  }

  /** A running task is a hold-up once it has exceeded its allowance (`too-long.ts`). */
  async #holdUpOfRunning(task: StoredTask): Promise<HoldUp | undefined> {
    if (!this.#isPastGrace(task.state?.takenAt ?? this.#now)) return undefined;
    const allowance = allowanceOf(task, await readTimesByType(this.#store, this.#now));
    if (!allowance || allowance.until > this.#now) return undefined;
    const text = `It has been running for ${ageText(this.#now - allowance.since)}. ${allowance.basis}`;
    return { task, reason: because("running", text, `etask tasks why ${task.id}`), blocks: true };
  }

  #keepsFailing({ attempts }: StoredTask): boolean {
    const failed = attempts.filter(({ error }) => error && !error.noAlert);
    return failed.length >= FAILURES_MIN && this.#isPastGrace(failed[0]?.endedAt ?? this.#now);
  }

  #isPastGrace(since: number): boolean {
    return this.#now - since >= GRACE_MS;
  }

  /** A `beforeCall` typically postpones its task while another node is down or drained. */
  async #isAnyNodeUnavailable(): Promise<boolean> {
    return longUnavailableNodes(await this.#listNodes(), this.#now).length > 0;
  }

  async #listNodes(): Promise<readonly NodeView[]> {
    this.#nodes ??= await listNodes(this.#store);
    return this.#nodes;
  }
}

/**
 * The limit that a reason is about, if tasks hold its permits and the reason does not yet blame a
 * task. A reason without a `limit` is about the internal limit that runs tasks with one `unique`
 * key in sequence.
 */
function fullLimitOf({ spec, state }: StoredTask, reason: WhyReason): LimitRecord | undefined {
  const blamesTask = reason.stalled || reason.subject?.kind === "task";
  if (reason.code !== "limit" || blamesTask) return undefined;
  const limits = limitsToPass(spec, state);
  const limit = reason.limit
    ? limits.find(({ name }) => name === reason.limit?.name)
    : successorLimitOf({ name: spec.name, limits });
  return limit && hasHolders(limit) ? limit : undefined;
}

/** Whether the task waits for this node, which it selects by name or by labels. */
function waitsForNode({ state }: StoredTask, node: NodeView): boolean {
  const calls = state?.calls;
  if (typeof calls !== "object") return calls === node.name;
  // An earlier call that may still run on a node ties the task to that node.
  const { labels, only, after } = decodeSelector(calls.labels);
  const tiedTo = only ?? after;
  if (tiedTo !== undefined) return tiedTo === node.name;
  return Object.entries(labels).every(([name, value]) => node.labels[name] === value);
}

/** The first hold-up that blocks, or else the first of all. */
async function firstBlocking<Item>(
  items: readonly Item[],
  find: (item: Item) => Promise<HoldUp | undefined>,
): Promise<HoldUp | undefined> {
  let first: HoldUp | undefined;
  for (const item of items) {
    const holdUp = await find(item);
    if (holdUp?.blocks) return holdUp;
    first ??= holdUp;
  }
  return first;
}
