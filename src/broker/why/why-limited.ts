/**
 * Explains for `why` a pending task that waits for its limits, with one reason for each limit that
 * keeps it from starting. A limit may be paused, may be full, or may be a budget (a rate limit in
 * which each task has a cost) with too little left. A limit of the kind `starts` is a rate limit.
 *
 * For a full concurrency limit, the tasks that hold its permits are examined in this order: whether
 * their calls still run on agents' nodes, whether they are deadlocked with this task, whether a
 * handler runs on after its attempt has ended, and whether they have all run for too long. A reason
 * is marked as "stalled" if the holders make no progress.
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
import type { LimitNumber, LimitPause, LimitRecord } from "../../task/records/limit-record.ts";
import type { Budget } from "../limits/budget.ts";
import type { BudgetLimit } from "../limits/budget-cache.ts";
import { readLimit } from "../limits/limit-settings.ts";
import { pauseOf } from "../limits/pauses.ts";
import { readPermitCache } from "../limits/permits-of.ts";
import { CHANGES, type Look } from "./changes.ts";
import { holdersOf, type LimitHolder } from "./limit-holders.ts";
import { because, stalled, type WhyLimit, type WhyReason, withRemedy } from "./reason.ts";
import { RESTART_HITS } from "./rules.ts";
import { behind, insteadOfRaising } from "./too-long.ts";
import { CircleSearch } from "./why-circle.ts";

/** A waiting task with its limits, and the running tasks among which holders are looked up. */
interface Limited {
  readonly id: string;
  readonly limits: readonly LimitRecord[];
  /** How many tasks with the same queue, limits and keys are ahead of it. */
  readonly before: number;
  readonly running: readonly RunningTask[];
  /** Whether to check that the workers of the tasks in the way still renew their leases. */
  readonly readsLeases?: boolean | undefined;
}

const DEADLOCK =
  "Deadlock: the tasks holding this limit are waiting for this task. Give steps a different " +
  "limit than their parent tasks. Until then, raise the limit; further parents can deadlock it " +
  "again. Cancelling a holder also helps, but " +
  "stops its other steps and runs its undos";

/** The limits that keep a task from starting, with a remedy for each. */
export async function whyLimited(
  store: Store,
  now: number,
  { id, limits, before, running, readsLeases }: Limited,
): Promise<readonly WhyReason[]> {
  const circle = new CircleSearch(store, now);
  const reasons = await Promise.all(
    limits.map(async (limit) => {
      const { settings } = await readLimit(store, limit.name);
      const pause = pauseOf(settings, limit.key, now);
      // The pause of a whole limit is stored under the empty key.
      if (pause) return pauseReason(limit, pause, settings?.paused?.[""] === pause, now);
      const cache = await readPermitCache(store, [limit]);
      const [budget] = cache.budgetsOf([limit]);
      if (budget) return whyBudget(cache.budgets.stored(budget, now), budget, { id, before });
      const obstacle = cache.obstacle([limit], now);
      if (!obstacle) return undefined;
      // A rate limit has no holders. `inForce` is the limit as the store defines it now.
      const holders =
        limit.kind === "starts" && cache.inForce(limit).kind === "starts"
          ? []
          : await holdersOf(store, limit);
      const facts = { before, leftMs: obstacle.until - now };
      const fullOf = (some: readonly LimitHolder[]) =>
        fullReason(cache.inForce(limit), cache.numberOf(limit), some, facts);
      const full = fullOf(holders);
      if (limit.kind === "starts") return full;
      const atNodes = await permitsAtNodes(store, limit, holders);
      if (atNodes[0]) {
        const { text } = fullOf(holders.map(({ id }) => ({ id })));
        const texts = [text, ...atNodes.slice(0, 3).map(nodePermitText)];
        const remedy: Look = `etask agents get ${atNodes[0].node}`;
        const held = because("limit", texts.join(". "), remedy, whyLimitOf(limit.name, limit.key));
        // The wait is stalled if every holder's node is overdue.
        const lost = new Set(atNodes.flatMap(({ overdue, task }) => (overdue ? task : [])));
        const isLost = lost.size > 0 && lost.size >= holders.length;
        return isLost ? { ...held, stalled: true as const } : held;
      }
      if (await circle.shuts(limit, id)) return stalled(withRaise(full, limit), DEADLOCK);
      if (holders[0]?.hangsIn) {
        const advice = `If the handler does not return, restart that worker to free the permit (${RESTART_HITS})`;
        return stalled(insteadOfRaising(full, "etask workers list"), advice);
      }
      const holding = running.filter((task) => holders.some((each) => each.id === task.id));
      const node = await guardedNode(store, limit, holders);
      const safe = node === undefined ? full : insteadOfRaising(full, `etask agents get ${node}`);
      return holding.length === holders.length
        ? behind(store, safe, holding, now, readsLeases)
        : safe;
    }),
  );
  const found = reasons.filter((reason) => reason !== undefined);
  return found.toSorted((a, b) => Number(blocksEntirely(b)) - Number(blocksEntirely(a)));
}

/**
 * If the limit's key is the name of a node on which a holder has a call, returns that name. Such a
 * limit keeps calls on the node apart, such as a format and a reboot, so raising it is no remedy.
 */
async function guardedNode(
  store: Store,
  { key }: LimitRecord,
  holders: readonly LimitHolder[],
): Promise<string | undefined> {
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
async function permitsAtNodes(
  store: Store,
  { name, key }: LimitRecord,
  holders: readonly LimitHolder[],
): Promise<NodePermit[]> {
  const about = { limit: name, key: whyLimitOf(name, key).key };
  const held = (await listNodePermits(store))
    .filter((permit) => permit.limit === name && permit.key === about.key)
    .toSorted((a, b) => Number(b.overdue) - Number(a.overdue));
  const hanging = new Set(holders.flatMap(({ id, hangsIn }) => (hangsIn ? id : [])));
  const calls = hanging.size > 0 ? (await listAcceptances(store)).filter(isUnderWay) : [];
  const awaited = calls.filter(({ id }) => hanging.has(id));
  return [
    ...held,
    ...awaited.map(({ agent, id }) => ({ ...about, node: agent, task: id, overdue: false })),
  ];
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
): WhyReason {
  const whose = isForAll || key === undefined ? "" : ` for ${keyText(key)}`;
  const since =
    pause.until === undefined
      ? `was paused${whose} ${ageText(now - pause.at)} ago`
      : `is paused${whose} for another ${ageText(pause.until - now)}`;
  const limit: WhyLimit = { ...whyLimitOf(name, isForAll ? undefined : key), paused: true };
  const remedy = CHANGES.resumeLimit(limit);
  return because("limit-paused", `Limit ${name} ${since}${byWhom(pause)}`, remedy, limit);
}

interface FullFacts {
  readonly before: number;
  readonly leftMs: number;
}

/**
 * Describes a full limit. Its `more` suggests a higher value: twice the rate, or one more permit.
 */
function fullReason(
  { name, key, kind }: LimitRecord,
  number: LimitNumber,
  holders: readonly LimitHolder[],
  { before, leftMs }: FullFacts,
): WhyReason {
  const { count, perMs = 0 } = number;
  const tasks = `${count} task${count === 1 ? "" : "s"}${key === undefined ? "" : ` for ${keyText(key)}`}`;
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
  const line = before === 0 ? "" : `; ${before} ${before === 1 ? "is" : "are"} ahead of it in line`;
  const more = kind === "starts" ? count * 2 : count + 1;
  const given = numberText({ ...number, count: Math.min(more, LIMIT_COUNT_MAX) });
  const isMost = count >= LIMIT_COUNT_MAX;
  return because(
    "limit",
    `Limit ${name} allows ${tasks} ${allowedText}${line}`,
    `etask limits get ${name}`,
    { ...whyLimitOf(name, key), ...(isMost ? undefined : { more: { [kind]: given } }) },
  );
}

/** Only a deadlock is a reason to raise a full limit. Otherwise the limit is doing its job. */
function withRaise(full: WhyReason, { name, key }: LimitRecord): WhyReason {
  const [more] = Object.entries(full.limit?.more ?? {});
  return withRemedy(full, more && CHANGES.raiseDeadlockedLimit(whyLimitOf(name, key), ...more));
}

function holderText({ id, hangsIn }: LimitHolder): string {
  if (!hangsIn) return id;
  return `${id}, whose attempt has ended but whose handler is still running in ${hangsIn}`;
}

function whyLimitOf(name: string, key: string | undefined): WhyLimit {
  return key === undefined ? { name } : { name, key: keyText(key) };
}

/** Why a budget keeps a task from starting, with `before` tasks ahead of it in its subqueue. */
function whyBudget(
  budget: Budget,
  { name, key, cost }: BudgetLimit,
  { id, before }: { readonly id: string; readonly before: number },
): WhyReason | undefined {
  const { rate, now, used } = budget;
  const isOver = cost > rate.count;
  const count = isOver ? cost : Math.min(COST_MAX, 2 * rate.count);
  const starts = numberText({ perMs: rate.perMs, count });
  const about = { name, ...(key !== undefined && { key: keyText(key) }), more: { starts } };
  const whose = about.key === undefined ? "" : ` for ${about.key}`;
  const allows = `${name} allows ${rate.count} per ${durationText(rate.perMs)}${whose}`;
  if (isOver) {
    const text = `It costs ${cost}, but budget ${allows}. Raise the budget, or cancel the task`;
    return because("over-budget", text, CHANGES.raiseBudget(about, starts), about);
  }
  // `next` is the task whose turn it is. If that is another task, its cost must fit first.
  const ahead = budget.next?.id === id ? undefined : budget.next;
  const leftMs = budget.fitsAt(cost + (ahead?.cost ?? 0)) - now;
  if (leftMs <= 0) return undefined;
  const facts = [
    `Budget ${allows}, of which ${used} is used, and this task costs ${cost}`,
    ahead
      ? `task ${ahead.id} is next, and costs ${ahead.cost}`
      : `there is room in ${ageText(leftMs + 999)}`,
    ...(before === 0 ? [] : [`${before} ${before === 1 ? "is" : "are"} ahead of it in line`]),
  ];
  return because("limit", facts.join("; "), `etask limits get ${name}`, about);
}
