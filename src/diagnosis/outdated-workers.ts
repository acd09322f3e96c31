/**
 * A health check for workers that a deploy has missed. A schedule runs as long as any worker
 * declares it, so one such worker keeps a removed schedule running, and doubles a renamed one.
 *
 * Workers without a release do not say whose code is older, and may be meant to have different
 * schedules. Of those, it reports only a schedule that others declare unchanged under another name.
 *
 * It reads nothing unless the live workers have different schedules.
 */
import { firstFew } from "../base/text/first-few.ts";
import { ageText } from "../base/time/duration.ts";
import { shown } from "../base/values/options.ts";
import { OPERATING_STEPS } from "../broker/why/operating-steps.ts";
import { readSchedules, type StoredSchedule } from "../schedule/change-schedule.ts";
import { readRunning } from "../schedule/dropped-schedules.ts";
import { familyOfKey } from "../task/keys/families.ts";
import { nameOfKey, scheduleKey } from "../task/keys/keyspace.ts";
import { locationText } from "../task/keys/worker-name.ts";
import type { LiveWorker } from "../task/read/live-workers.ts";
import { readReleases } from "../task/read/releases.ts";
import { advise, type CheckContext, type Finding, warning } from "./finding.ts";

/** How long a deploy may take to replace all workers. */
const DEPLOY_MS = 30 * 60_000;
const NAMED_MAX = 3;

/** The live workers of one release, and what their code has. */
interface LiveRelease {
  readonly name: string;
  readonly workers: readonly LiveWorker[];
  readonly types: ReadonlySet<string>;
  readonly schedules: ReadonlySet<string>;
}

/** The workers that declare a schedule, and the hash of its definition. */
interface Declared {
  readonly name: string;
  readonly hash: string;
  readonly workers: readonly LiveWorker[];
}

/** The findings about workers that keep schedules running which other workers have dropped. */
export async function checkOutdatedWorkers(
  context: CheckContext,
  workers: readonly LiveWorker[],
): Promise<Finding[]> {
  return [...(await checkReleases(context, workers)), ...(await checkRenames(context, workers))];
}

/** One finding for each release that still declares schedules which a later one has dropped. */
async function checkReleases(
  { store, now }: CheckContext,
  workers: readonly LiveWorker[],
): Promise<Finding[]> {
  const releases = releasesOf(workers);
  if (!releases.some((old) => releases.some((next) => maySucceed(next, old)))) return [];
  const [changes, schedules] = await Promise.all([readReleases(store), readSchedules(store)]);
  const deployedAt = ({ name, workers }: LiveRelease) => {
    const recorded = changes.findLast(({ release }) => release === name)?.at ?? Infinity;
    return Math.min(recorded, ...workers.map(({ startedAt }) => startedAt));
  };
  // Releases with the same time stay in the order in which their workers have registered.
  const inOrder = releases.toSorted((a, b) => deployedAt(a) - deployedAt(b));
  return inOrder.flatMap((old, index) => {
    for (const next of inOrder.slice(index + 1)) {
      const at = deployedAt(next);
      if (!maySucceed(next, old) || now - at < DEPLOY_MS) continue;
      const dropped = droppedBy(next, old, schedules);
      if (dropped.length > 0) return findingOf(old, next, dropped, { at, now });
    }
    return [];
  });
}

function releasesOf(workers: readonly LiveWorker[]): LiveRelease[] {
  return [...Map.groupBy(workers, ({ release }) => release)].flatMap(([name, workers]) => {
    if (name === undefined) return [];
    const types = new Set(workers.flatMap(({ kinds }) => kinds));
    return { name, workers, types, schedules: new Set(workers.flatMap(schedulesOf)) };
  });
}

function schedulesOf({ declares = {} }: LiveWorker): string[] {
  return Object.keys(declares)
    .filter((key) => familyOfKey(key) === "schedule")
    .map(nameOfKey);
}

/** Whether `next` has task types of `old`, but lacks one of its schedules. */
function maySucceed(next: LiveRelease, old: LiveRelease): boolean {
  return !next.types.isDisjointFrom(old.types) && !old.schedules.isSubsetOf(next.schedules);
}

/**
 * The names of the running schedules of `old` that `next` has removed or renamed. Another app may
 * have the same task types, so it is not enough that `next` lacks a schedule.
 */
function droppedBy(next: LiveRelease, old: LiveRelease, all: readonly StoredSchedule[]): string[] {
  const added = all.filter(({ name }) => next.schedules.has(name) && !old.schedules.has(name));
  const dropped = all.filter(({ name, record: { declared, definition, paused, nextTick } }) => {
    const isRunning = !paused && nextTick !== undefined;
    if (!isRunning || !old.schedules.has(name) || next.schedules.has(name)) return false;
    // An old worker that restarts removes the mark.
    const isRenamed = added.some(
      ({ record }) =>
        record.declared?.app === declared?.app && record.definition.task === definition.task,
    );
    return declared?.droppedAt !== undefined || isRenamed;
  });
  return dropped.map(({ name }) => name);
}

function findingOf(
  old: LiveRelease,
  next: LiveRelease,
  dropped: readonly string[],
  { at, now }: { readonly at: number; readonly now: number },
): Finding {
  const workers = old.workers.filter((each) => schedulesOf(each).some((n) => dropped.includes(n)));
  const places = firstFew(workers.map(locationText), NAMED_MAX);
  const statement = {
    headline:
      `release ${shown(old.name)} still runs on ${places}, ${ageText(now - at)} after the ` +
      `deploy of release ${shown(next.name)}`,
    cause: `It keeps schedules running that the new release lacks: ${firstFew(dropped, NAMED_MAX)}`,
    details: ["A schedule that was renamed runs under both names"],
    subject: { kind: "worker", count: workers.length },
  } as const;
  const advice = advise(OPERATING_STEPS.replaceOldWorkers(), "etask workers list");
  const finding = warning("worker-outdated", statement, advice);
  return { ...finding, key: `outdated ${old.name}`, since: new Date(at + DEPLOY_MS) };
}

/** One finding for each two names of the same definition, unless releases explain that. */
async function checkRenames(
  { store, now }: CheckContext,
  workers: readonly LiveWorker[],
): Promise<Finding[]> {
  const byDefinition = Map.groupBy(declaredBy(workers), ({ hash }) => hash);
  const pairs = [...byDefinition.values()]
    .flatMap(pairsOf)
    .filter(([a, b]) => mayBeRenamed(a, b) && now - togetherSince(a, b) >= DEPLOY_MS);
  if (pairs.length === 0) return [];
  const running = await readRunning(store);
  const apps = new Map(running.map(({ name, record }) => [name, record.declared?.app]));
  return pairs
    .filter(([a, b]) => apps.get(a.name) !== undefined && apps.get(a.name) === apps.get(b.name))
    .map(([a, b]) => renameFinding(a, b, now));
}

/** Sorted by name. */
function declaredBy(workers: readonly LiveWorker[]): Declared[] {
  const byName = new Map<string, Declared & { workers: LiveWorker[] }>();
  for (const worker of workers) {
    for (const name of schedulesOf(worker)) {
      const hash = worker.declares?.[scheduleKey(name)]?.hash ?? "";
      byName.getOrInsert(name, { name, hash, workers: [] }).workers.push(worker);
    }
  }
  return [...byName.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
}

function pairsOf(all: readonly Declared[]): [Declared, Declared][] {
  return all.flatMap((a, index) => all.slice(index + 1).map((b): [Declared, Declared] => [a, b]));
}

/** Whether no worker declares both, and one of them only workers without a release. */
function mayBeRenamed(a: Declared, b: Declared): boolean {
  const lacksRelease = ({ workers }: Declared) => workers.every(({ release }) => !release);
  return (lacksRelease(a) || lacksRelease(b)) && !a.workers.some((one) => b.workers.includes(one));
}

function togetherSince(...both: readonly Declared[]): number {
  const since = ({ workers }: Declared) => Math.min(...workers.map(({ startedAt }) => startedAt));
  return Math.max(...both.map(since));
}

function renameFinding(a: Declared, b: Declared, now: number): Finding {
  const at = togetherSince(a, b);
  const where = ({ name, workers }: Declared) =>
    `${name} on ${firstFew(workers.map(locationText), NAMED_MAX)}`;
  const statement = {
    headline: `schedules ${a.name} and ${b.name} do the same work, for ${ageText(now - at)} now`,
    cause: `Workers with different code declare them: ${where(a)}; ${where(b)}`,
    details: ["A schedule that was renamed runs under both names"],
    subject: { kind: "worker", count: a.workers.length + b.workers.length },
  } as const;
  const advice = advise(OPERATING_STEPS.replaceOldWorkers(), "etask workers list");
  const finding = warning("worker-outdated", statement, advice);
  return { ...finding, key: `renamed ${a.name} ${b.name}`, since: new Date(at + DEPLOY_MS) };
}
