/**
 * Explains for `why` a pending task that waits for its limits, with one reason for each limit that
 * keeps it from starting. A limit may be paused, may be full, or may be a budget (a rate limit in
 * which each task has a cost) with too little left. If the tasks that hold the permits of a full
 * limit make no progress, the reason is marked as "stalled".
 */

import { byWhom } from "../../base/text/by-whom.ts";
import { firstFew } from "../../base/text/first-few.ts";
import { ageText, durationText } from "../../base/time/duration.ts";
import type { Store } from "../../store/store.ts";
import { COST_MAX, LIMIT_COUNT_MAX, numberText } from "../../task/define/limit-options.ts";
import { keyText } from "../../task/keys/key-text.ts";
import { isTaskName } from "../../task/keys/names.ts";
import { isUnderWay, listAcceptances } from "../../task/nodes/acceptances.ts";
import { listNodePermits, type NodePermit, nodePermitText } from "../../task/nodes/node-permits.ts";
import type { RunningTask } from "../../task/read/running-view.ts";
import type { LimitPause, LimitRecord, LimitSettings } from "../../task/records/limit-record.ts";
import type { Budget } from "../limits/budget.ts";
import type { BudgetLimit } from "../limits/budget-cache.ts";
import { readLimit } from "../limits/limit-settings.ts";
import { loweredByHand } from "../limits/lowered.ts";
import { pauseOf } from "../limits/pauses.ts";
import type { PermitCache } from "../limits/permit-cache.ts";
import { readPermitCache } from "../limits/permits-of.ts";
import { CHANGES } from "./changes.ts";
import { DeadlockSearch } from "./deadlock-search.ts";
import { holdersOf, type LimitHolder } from "./limit-holders.ts";
import { because, stalled, type WhyLimit, type WhyReason, withRemedy, withStep } from "./reason.ts";
import { withoutHigherLimit, withStateOfHolders } from "./stalled-holders.ts";
import { TASK_STEPS } from "./task-steps.ts";

/** A waiting task with its limits, and the running tasks among which holders are looked up. */
interface LimitedTask {
  readonly id: string;
  readonly limits: readonly LimitRecord[];
  /** How many tasks with the same queue, limits and keys are ahead of it. */
  readonly tasksAhead: number;
  readonly running: readonly RunningTask[];
  /** Whether to check that the workers of the tasks in the way still renew their leases. */
  readonly readsLeases?: boolean | undefined;
}

const DEADLOCK = "Deadlock: the tasks holding this limit are waiting for this task";

/** One reason for each limit that blocks the task. */
export async function whyLimited(
  store: Store,
  now: number,
  task: LimitedTask,
): Promise<readonly WhyReason[]> {
  const deadlocks = new DeadlockSearch(store, now);
  const explain = async (limit: LimitRecord) => {
    const { settings } = await readLimit(store, limit.name);
    const pause = pauseOf(settings, limit.key, now);
    // The pause of a whole limit is stored under the empty key.
    if (pause) return pauseReason(limit, pause, settings?.paused?.[""] === pause, now);
    const cache = await readPermitCache(store, [limit]);
    const [budget] = cache.budgetsOf([limit]);
    const lowered = loweredText(settings, limit);
    if (budget) return whyBudget(cache.budgets.stored(budget, now), budget, task, lowered);
    const obstacle = cache.obstacle([limit], now);
    if (!obstacle) return undefined;
    const leftMs = obstacle.until - now;
    const describe = (holders: readonly LimitHolder[]) => {
      const full = fullReason(cache, limit, holders, task.tasksAhead, leftMs, settings?.soleKey);
      return { ...full, text: full.text + lowered };
    };
    if (limit.kind !== "starts") return whyFull(store, now, task, limit, describe, deadlocks);
    // A rate limit (`starts`) has no holders, unless its kind has changed since the enqueue.
    return describe(cache.inForce(limit).kind === "starts" ? [] : await holdersOf(store, limit));
  };
  const explained = await Promise.all(task.limits.map(explain));
  const reasons = explained.filter((reason) => reason !== undefined);
  return reasons.toSorted((a, b) => Number(blocksEntirely(b)) - Number(blocksEntirely(a)));
}

/**
 * Examines the holders of a full concurrency limit, in this order: whether their calls still run on
 * agents' nodes, whether they are deadlocked with this task, whether a handler runs on after its
 * attempt has ended, and whether they have all run for too long.
 */
async function whyFull(
  store: Store,
  now: number,
  task: LimitedTask,
  limit: LimitRecord,
  describe: (holders: readonly LimitHolder[]) => WhyReason,
  deadlocks: DeadlockSearch,
): Promise<WhyReason> {
  const holders = await holdersOf(store, limit);
  const atNodes = await permitsAtNodes(store, limit, holders);
  if (atNodes[0]) {
    const { text } = describe(holders.map(({ id }) => ({ id })));
    const texts = [text, ...atNodes.slice(0, 3).map(nodePermitText)];
    const remedy = `etask agents get ${atNodes[0].node}` as const;
    const reason = because("limit", texts.join(". "), remedy, whyLimitOf(limit));
    const overdue = new Set(atNodes.filter((each) => each.overdue).map((each) => each.task));
    const areAllOverdue = overdue.size > 0 && overdue.size >= holders.length;
    return areAllOverdue ? { ...reason, stalled: true } : reason;
  }
  const full = describe(holders);
  if (await deadlocks.isDeadlockedFor(limit, task.id))
    return withStep(stalled(withRaise(full, limit), DEADLOCK), TASK_STEPS.endDeadlock());
  if (holders[0]?.hangsIn) {
    const reason = withoutHigherLimit(full, "etask workers list");
    return withStep({ ...reason, stalled: true }, TASK_STEPS.restartHungWorker());
  }
  const node = await guardedNode(store, limit, holders);
  const reason = node === undefined ? full : withoutHigherLimit(full, `etask agents get ${node}`);
  const runningHolders = task.running.filter(({ id }) => holders.some((each) => each.id === id));
  if (runningHolders.length !== holders.length) return reason;
  return withStateOfHolders(store, reason, runningHolders, now, task.readsLeases);
}

/**
 * If the limit's key is the name of a node on which a holder has a call, returns that name. Such a
 * limit keeps calls on the node apart, such as a format and a reboot, so raising it is no remedy.
 */
async function guardedNode(store: Store, { key }: LimitRecord, holders: readonly LimitHolder[]) {
  const agent = key === undefined ? undefined : keyText(key);
  if (!isTaskName(agent)) return undefined;
  const calls = await listAcceptances(store, agent);
  const isOfHolder = (call: string) => holders.some(({ id }) => `${call}/`.startsWith(`${id}/`));
  return calls.some(({ id }) => isOfHolder(id)) ? agent : undefined;
}

/**
 * The permits of this limit that are held for calls on nodes, overdue ones first. Includes those of
 * handlers whose attempts have ended, and which only wait for their methods to stop.
 */
async function permitsAtNodes(store: Store, limit: LimitRecord, holders: readonly LimitHolder[]) {
  const { name, key } = whyLimitOf(limit);
  const permits: NodePermit[] = (await listNodePermits(store))
    .filter((permit) => permit.limit === name && permit.key === key)
    .toSorted((a, b) => Number(b.overdue) - Number(a.overdue));
  const hanging = new Set(holders.flatMap(({ id, hangsIn }) => (hangsIn ? id : [])));
  const calls = hanging.size > 0 ? (await listAcceptances(store)).filter(isUnderWay) : [];
  for (const { agent, id } of calls) {
    if (hanging.has(id)) permits.push({ limit: name, key, node: agent, task: id, overdue: false });
  }
  return permits;
}

/** Whether waiting for a free permit would not help. Such reasons are listed first. */
function blocksEntirely({ code }: WhyReason): boolean {
  return code === "limit-paused" || code === "over-budget";
}

function pauseReason(
  { name, key }: LimitRecord,
  pause: LimitPause,
  isForAll: boolean,
  now: number,
) {
  const whose = isForAll || key === undefined ? "" : ` for ${keyText(key)}`;
  const since =
    pause.until === undefined
      ? `was paused${whose} ${ageText(now - pause.at)} ago`
      : `is paused${whose} for another ${ageText(pause.until - now)}`;
  const pausedKey = isForAll ? undefined : key;
  const limit: WhyLimit = { ...whyLimitOf({ name, key: pausedKey }), paused: true };
  const remedy = CHANGES.resumeLimit(limit);
  return because("limit-paused", `Limit ${name} ${since}${byWhom(pause)}`, remedy, limit);
}

/** Describes a full limit, and suggests a higher value: twice the rate, or one more permit. */
function fullReason(
  cache: PermitCache,
  limit: LimitRecord,
  holders: readonly LimitHolder[],
  tasksAhead: number,
  leftMs: number,
  soleKey: string | undefined,
): WhyReason {
  const { name, key, kind } = cache.inForce(limit);
  const number = cache.numberOf(limit);
  const { count, perMs = 0 } = number;
  const whose = key === undefined || key === soleKey ? "" : ` for ${keyText(key)}`;
  const tasks = `${count} task${count === 1 ? "" : "s"}${whose}`;
  const holdersText = holders.length === 0 ? "" : `: ${firstFew(holders.map(holderText), 3)}`;
  // `ageText` rounds down, so adding 999 ms rounds up to whole seconds.
  const next = Number.isFinite(leftMs) ? `; the next can start in ${ageText(leftMs + 999)}` : "";
  const [run, are] =
    count === 1
      ? ["one is running", "one is in progress"]
      : ["that many are running", "that many are in progress"];
  const allowedText = {
    running: `to run at once, and ${run}${holdersText}`,
    unfinished: `to be in progress at once, and ${are}${holdersText}`,
    starts: `to start per ${durationText(perMs)}${next}`,
    ready: "per turn",
  }[kind];
  const text = `Limit ${name} allows ${tasks} ${allowedText}${aheadText(tasksAhead)}`;
  const higherCount = Math.min(kind === "starts" ? count * 2 : count + 1, LIMIT_COUNT_MAX);
  const more = { [kind]: numberText({ ...number, count: higherCount }) };
  const about = count >= LIMIT_COUNT_MAX ? whyLimitOf(limit) : { ...whyLimitOf(limit), more };
  return because("limit", text, `etask limits get ${name}`, about);
}

/** Ends the sentence about a full limit, if a person has lowered it. */
function loweredText(settings: LimitSettings | undefined, limit: LimitRecord): string {
  const lowered = loweredByHand(settings, limit);
  if (!lowered) return "";
  return `; it was lowered from ${numberText(limit)} by ${lowered.by ?? "hand"}`;
}

function aheadText(count: number): string {
  return count === 0 ? "" : `; ${count} ${count === 1 ? "is" : "are"} ahead of it in line`;
}

/** Only a deadlock is a reason to raise a full limit. Otherwise the limit is doing its job. */
function withRaise(full: WhyReason, limit: LimitRecord): WhyReason {
  const [more] = Object.entries(full.limit?.more ?? {});
  return withRemedy(full, more && CHANGES.raiseDeadlockedLimit(whyLimitOf(limit), ...more));
}

function holderText({ id, hangsIn }: LimitHolder): string {
  if (!hangsIn) return id;
  return `${id}, whose attempt has ended but whose handler is still running in ${hangsIn}`;
}

function whyLimitOf({ name, key }: { name: string; key?: string | undefined }): WhyLimit {
  return key === undefined ? { name } : { name, key: keyText(key) };
}

function whyBudget(
  budget: Budget,
  { name, key, cost }: BudgetLimit,
  task: LimitedTask,
  lowered: string,
) {
  const { rate, now, used } = budget;
  const isOver = cost > rate.count;
  const count = isOver ? cost : Math.min(COST_MAX, 2 * rate.count);
  const starts = numberText({ perMs: rate.perMs, count });
  const about = { ...whyLimitOf({ name, key }), more: { starts } };
  const whose = about.key === undefined ? "" : ` for ${about.key}`;
  const allows = `${name} allows ${rate.count} per ${durationText(rate.perMs)}${whose}`;
  if (isOver) {
    const text = `It costs ${cost}, but budget ${allows}${lowered}`;
    const reason = because("over-budget", text, CHANGES.raiseBudget(about, starts), about);
    return withStep(reason, TASK_STEPS.raiseBudget());
  }
  // `next` is the task whose turn it is. If that is another task, its cost must fit first.
  const next = budget.next?.id === task.id ? undefined : budget.next;
  const leftMs = budget.fitsAt(cost + (next?.cost ?? 0)) - now;
  if (leftMs <= 0) return undefined;
  const usage = `Budget ${allows}, of which ${used} is used, and this task costs ${cost}`;
  const turn = next
    ? `task ${next.id} is next, and costs ${next.cost}`
    : `there is room in ${ageText(leftMs + 999)}`;
  const text = `${usage}; ${turn}${aheadText(task.tasksAhead)}${lowered}`;
  return because("limit", text, `etask limits get ${name}`, about);
}
