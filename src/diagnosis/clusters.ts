/**
 * A health check that finds where failures concentrate: on one release, worker, node or tag.
 *
 * Each live worker publishes its recent counts of succeeded and failed attempts (`OutcomeRow`), per
 * task type, and also per node and tag. For each task type, the counts at one location are compared
 * with the rest. Failures form a "cluster" only if attempts elsewhere succeed. Each of the largest
 * clusters becomes a warning, with an example task and advice.
 */

import { mapConcurrent } from "../base/async/map-concurrent.ts";
import { shellOption } from "../base/text/shell-word.ts";
import { digestOf } from "../base/values/digest.ts";
import { listNodes } from "../broker/nodes/list.ts";
import { OPERATING_STEPS } from "../broker/why/operating-steps.ts";
import { causeLine, type ProblemStatement } from "../broker/why/statement.ts";
import { MINUTES_KEPT_MS } from "../task/keys/stat-keys.ts";
import { locationText } from "../task/keys/worker-name.ts";
import {
  clusterOf,
  clustersSharing,
  type FailureCluster,
  failedShare,
  type OutcomeRow,
  type OutcomeTally,
  outcomeRows,
  sumOfTallies,
} from "../task/read/failure-clusters.ts";
import type { LiveWorker } from "../task/read/live-workers.ts";
import { readOutlines } from "../task/read/outline.ts";
import { readEachRelease } from "../task/read/read-statistics.ts";
import { readReleases } from "../task/read/releases.ts";
import { type AttemptView, type TaskView, viewOf } from "../task/read/view.ts";
import { keepsFailing } from "../task/records/process-records.ts";
import { alertingCount, type KindStatistics } from "../task/records/statistics.ts";
import { adviseDrain } from "./drain-advice.ts";
import {
  type Advice,
  advise,
  type CheckContext,
  type Finding,
  INTERNAL,
  warning,
} from "./finding.ts";
import { codesOf, isUnreached } from "./gist.ts";
import { errorTrait, type Trait } from "./traits.ts";

const CLUSTERS_MAX = 10;
/** The statistics from this long before and after a deploy tell whether it began the failures. */
const AROUND_MS = 180_000;
/** A location is healthy with this many successes, and less than this share of failures. */
const HEALTHY = { successesMin: 5, failedShareMax: 0.25 };
const FAILURES = ["failed", "retry", "timeout"] as const;

/** One finding for each release, worker, node or tag on which failures cluster. */
export async function checkClusters(
  context: CheckContext,
  workers: readonly LiveWorker[],
): Promise<Finding[]> {
  const rows = outcomeRows(workers);
  const workerTotals = rows.filter(({ tag, node }) => tag === undefined && node === undefined);
  const deploy = await readDeploy(context, workerTotals);
  const clusters = [...Map.groupBy(rows, ({ name }) => name)].flatMap(([name, ofType]) => {
    const ofWorkers = workerTotals.filter((row) => row.name === name);
    // Node and tag clusters also explain a worker that stands out, so it is not reported again.
    const nodesAndTags = [...clustersSharing("node", ofType), ...clustersSharing("tag", ofType)];
    const releases = releaseClusters(ofWorkers, deploy);
    const explained = new Set(
      [...nodesAndTags, ...releases].flatMap(({ rows }) => rows.map(({ worker }) => worker)),
    );
    const workerClusters = ofWorkers
      .filter(({ worker }) => !explained.has(worker))
      .flatMap((row) => clusterOf("worker", row.worker.id, [row], peersOf([row], ofWorkers)));
    return [...releases, ...workerClusters, ...nodesAndTags];
  });
  const largestFirst = clusters.toSorted(
    (a, b) => sumOfTallies(b.rows).failed - sumOfTallies(a.rows).failed,
  );
  const byLocation = [...Map.groupBy(largestFirst, keyOf).values()].slice(0, CLUSTERS_MAX);
  const found = await mapConcurrent(byLocation, async ([first, ...others]) =>
    first ? [await findingOf(context, first, others)] : [],
  );
  return found.flat();
}

/** Compares each release with those that run beside it, or else with those that it has replaced. */
function releaseClusters(all: readonly OutcomeRow[], deploy: Deploy | undefined): FailureCluster[] {
  return [...Map.groupBy(all, ({ worker }) => worker.release ?? "")].flatMap(([release, rows]) => {
    if (release === "" || rows.some(isHealthy)) return [];
    const isOnlyRelease = rows.length === all.length;
    if (!isOnlyRelease) return clusterOf("release", release, rows, peersOf(rows, all));
    // A release that was healthy when it was deployed has not begun the failures.
    const type = rows[0]?.name;
    if (deploy?.release !== release || isHealthy(tallyOf(deploy.ofRelease, type))) return [];
    return clusterOf("release", release, rows, tallyOf(deploy.ofOthers, type));
  });
}

function tallyOf(statistics: readonly KindStatistics[], type: string | undefined): OutcomeTally {
  const tallies = statistics
    .filter(({ name }) => name === type)
    .map((kind) => ({
      succeeded: kind.ended.succeeded ?? 0,
      failed: FAILURES.reduce((sum, ending) => sum + alertingCount(kind, ending), 0),
    }));
  return sumOfTallies(tallies);
}

/** The statistics around the start of a release. */
interface Deploy {
  readonly release: string;
  readonly ofRelease: readonly KindStatistics[];
  readonly ofOthers: readonly KindStatistics[];
}

/** The latest deploy of a release that fails. */
async function readDeploy(
  { store, now }: CheckContext,
  rows: readonly OutcomeRow[],
): Promise<Deploy | undefined> {
  const failing = rows.filter(keepsFailing).flatMap(({ worker }) => worker.release ?? []);
  const changes = failing.length > 0 ? await readReleases(store, now - MINUTES_KEPT_MS) : [];
  const change = changes.findLast(({ release }) => failing.includes(release));
  if (!change) return undefined;
  const { release, at } = change;
  const all = await readEachRelease(store, at - AROUND_MS, at + AROUND_MS);
  const ofOthers = [...all].flatMap(([each, kinds]) => (each === release ? [] : kinds));
  return { release, ofRelease: all.get(release) ?? [], ofOthers };
}

/** The attempts of the other workers that have had a success since these failures began. */
function peersOf(rows: readonly OutcomeRow[], all: readonly OutcomeRow[]): OutcomeTally {
  const since = Math.min(...rows.flatMap(({ failed, failedAt }) => (failed ? failedAt : [])));
  return sumOfTallies(all.filter((row) => !rows.includes(row) && row.succeededAt >= since));
}

function isHealthy(tally: OutcomeTally): boolean {
  return tally.succeeded >= HEALTHY.successesMin && failedShare(tally) < HEALTHY.failedShareMax;
}

function keyOf({ kind, subject }: FailureCluster): string {
  return `failures ${kind} ${subject}`;
}

/**
 * What links a cluster to other findings. It explains the failures at its location that have one of
 * its types, or its error code. An unreachable node, in turn, explains a cluster on that node.
 */
function linksOf(
  cluster: FailureCluster,
  ofOtherTypes: readonly FailureCluster[],
  task: TaskView | undefined,
) {
  const { kind, subject, rows } = cluster;
  const location: Trait = `${kind} ${subject}`;
  const types = [cluster, ...ofOtherTypes].map((each) => each.rows[0]?.name);
  const explains = types.map((name): Trait[] => ["failing", location, `type ${name}`]);
  const error = task && failureIn(task, cluster);
  if (error && codesOf(error).length > 0) explains.push([location, errorTrait(error)]);
  if (kind === "release")
    for (const { worker } of rows) explains.push(["code replay-failed", `worker ${worker.id}`]);
  const traits: Trait[] = kind === "node" && isUnreached(error) ? [location, "unreached"] : [];
  return { explains, traits, failure: error };
}

/** The last error of a task at the cluster's location. A later attempt may have run elsewhere. */
function failureIn({ attempts, error }: TaskView, { kind, subject, rows }: FailureCluster) {
  const isThere = ({ agent = subject, worker }: AttemptView) =>
    rows.some((row) => row.worker.id === worker) && (kind !== "node" || agent === subject);
  return (
    attempts.findLast((each) => each.error && !each.error.noAlert && isThere(each))?.error ?? error
  );
}

async function findingOf(
  context: CheckContext,
  cluster: FailureCluster,
  ofOtherTypes: readonly FailureCluster[],
): Promise<Finding> {
  const { kind, rows, others } = cluster;
  const worstRow = rows.reduce((a, b) => (b.failed > a.failed ? b : a));
  const stored = (await readOutlines(context.store, worstRow.tasks)).find(Boolean);
  const view = stored && viewOf(stored);
  const task = stored && context.see(viewOf(stored));
  const [location, advice] = await describeLocation(context, cluster, worstRow, task);
  const share = ({ failed, succeeded }: OutcomeTally) =>
    `${failed.toLocaleString("en")} of ${(failed + succeeded).toLocaleString("en")}`;
  const failure = task && failureIn(task, cluster);
  const isLocation = kind === "node" || kind === "worker";
  const statement: ProblemStatement = {
    headline: `attempts of ${worstRow.name} are failing ${location}`,
    ...(failure && { cause: causeLine(failure) }),
    details: [`Recently ${share(sumOfTallies(rows))} have failed, against ${share(others)} others`],
    subject: isLocation ? { kind, name: cluster.subject } : { kind: "type", name: worstRow.name },
  };
  return {
    ...warning(`failures-on-${kind}`, statement, advice),
    key: keyOf(cluster),
    ...(view && { task: view.id, queue: view.queue }),
    [INTERNAL]: linksOf(cluster, ofOtherTypes, view),
  };
}

/** Where the attempts of a cluster fail, and what to do about it. */
async function describeLocation(
  { store }: CheckContext,
  { kind, subject }: FailureCluster,
  { worker, tasks }: OutcomeRow,
  task: TaskView | undefined,
): Promise<[location: string, advice: Advice]> {
  switch (kind) {
    case "release":
      return [`on release ${subject}`, advise(OPERATING_STEPS.deployFix(), "etask workers list")];
    case "worker":
      return [`on worker ${locationText(worker)}`, OPERATING_STEPS.stopWorker()];
    case "node": {
      const nodes = await listNodes(store);
      const advice = adviseDrain(OPERATING_STEPS.drainNode(), subject, nodes, { isFailing: true });
      return [`on node ${subject}`, advice];
    }
    case "tag": {
      const tag = task?.tags.find((each) => digestOf(each) === subject);
      const words = OPERATING_STEPS.checkSharedData();
      if (tag === undefined) return ["with one tag", advise(words, `etask tasks get ${tasks[0]}`)];
      const command = `etask tasks list ${shellOption("--tag", tag)}` as const;
      return [`with the tag ${tag}`, advise(words, command)];
    }
  }
}
