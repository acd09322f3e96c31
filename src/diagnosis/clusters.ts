/**
 * A health check that finds where failures concentrate: on one release, worker, node or tag.
 *
 * Each live worker publishes its recent counts of succeeded and failed attempts (`OutcomeRow`), per
 * task type, and also per node and tag. For each task type, the counts at one location are compared
 * with the rest. Failures form a "cluster" only if attempts elsewhere succeed. Each of the largest
 * clusters becomes a warning (a `Finding`), with an example task and advice.
 *
 * A `Scene` holds the store, the time of the check, and `see`, which redacts a task for the reader.
 * Under `[FACTS]`, a finding has `traits` (strings that describe its tasks, such as `node n1`) and
 * `explains` (lists of traits). Another finding that has all traits of one such list is shown as a
 * consequence.
 */

import { mapConcurrent } from "../base/async/map-concurrent.ts";
import { groupBy } from "../base/collections/group-by.ts";
import { shellOption } from "../base/text/shell-word.ts";
import { digestOf } from "../base/values/digest.ts";
import { listNodes } from "../broker/nodes/list.ts";
import type { Look } from "../broker/why/changes.ts";
import type { ProblemStatement } from "../broker/why/statement.ts";
import { failureText } from "../task/failure.ts";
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
import { keepsFailing } from "../task/records/member-records.ts";
import { alertingCount, type KindStatistics } from "../task/records/statistics.ts";
import { errorTrait } from "./causes.ts";
import { adviseDrain } from "./drain-advice.ts";
import {
  type Advice,
  advise,
  FACTS,
  type Finding,
  type FindingFacts,
  type Scene,
  warning,
} from "./finding.ts";
import { codesOf, isUnreached } from "./gist.ts";

const CLUSTERS_MAX = 10;
/** The statistics from this long before and after a deploy tell whether it began the failures. */
const AROUND_MS = 180_000;
const FAILURES = ["failed", "retry", "timeout"] as const;

/** One finding for each release, worker, node or tag on which failures cluster. */
export async function checkClusters(
  scene: Scene,
  workers: readonly LiveWorker[],
): Promise<Finding[]> {
  const rows = outcomeRows(workers);
  const workerTotals = rows.filter(({ tag, node }) => tag === undefined && node === undefined);
  const deploy = await readDeploy(scene, workerTotals);
  const clusters = [...groupBy(rows, ({ name }) => name)].flatMap(([name, own]) => {
    const ofWorkers = workerTotals.filter((row) => row.name === name);
    // Node and tag clusters also explain a worker that stands out, so it is not reported again.
    const shared = [...clustersSharing("node", own), ...clustersSharing("tag", own)];
    const releases = releaseClusters(ofWorkers, deploy);
    const explained = new Set(
      [...shared, ...releases].flatMap(({ rows }) => rows.map(({ worker }) => worker)),
    );
    const workerClusters = ofWorkers
      .filter(({ worker }) => !explained.has(worker))
      .flatMap((row) => clusterOf("worker", row.worker.id, [row], peersOf([row], ofWorkers)));
    return [...releases, ...workerClusters, ...shared];
  });
  const worst = clusters.toSorted(
    (a, b) => sumOfTallies(b.rows).failed - sumOfTallies(a.rows).failed,
  );
  const distinct = [...groupBy(worst, keyOf).values()].slice(0, CLUSTERS_MAX);
  const found = await mapConcurrent(distinct, async ([first, ...others]) =>
    first ? [await findingOf(scene, first, others)] : [],
  );
  return found.flat();
}

/** Compares each release with those that run beside it, or else with those that it has replaced. */
function releaseClusters(all: readonly OutcomeRow[], deploy: Deploy | undefined): FailureCluster[] {
  return [...groupBy(all, ({ worker }) => worker.release ?? "")].flatMap(([release, rows]) => {
    if (release === "" || rows.some(isHealthy)) return [];
    if (rows.length < all.length) return clusterOf("release", release, rows, peersOf(rows, all));
    if (deploy?.release !== release) return [];
    const tallyOf = (kinds: readonly KindStatistics[]) =>
      sumOfTallies(
        kinds
          .filter(({ name }) => name === rows[0]?.name)
          .map((kind) => ({
            succeeded: kind.ended.succeeded ?? 0,
            failed: FAILURES.reduce((sum, ending) => sum + alertingCount(kind, ending), 0),
          })),
      );
    if (isHealthy(tallyOf(deploy.own))) return [];
    return clusterOf("release", release, rows, tallyOf(deploy.others));
  });
}

/** The statistics around the start of a release. */
interface Deploy {
  readonly release: string;
  readonly own: readonly KindStatistics[];
  readonly others: readonly KindStatistics[];
}

/** The latest deploy of a release that fails. */
async function readDeploy(
  { store, now }: Scene,
  rows: readonly OutcomeRow[],
): Promise<Deploy | undefined> {
  const failing = rows.filter(keepsFailing).flatMap(({ worker }) => worker.release ?? []);
  const changes = failing.length > 0 ? await readReleases(store, now - MINUTES_KEPT_MS) : [];
  const change = changes.findLast(({ release }) => failing.includes(release));
  if (!change) return undefined;
  const { release, at } = change;
  const all = await readEachRelease(store, at - AROUND_MS, at + AROUND_MS);
  const others = [...all].flatMap(([each, kinds]) => (each === release ? [] : kinds));
  return { release, own: all.get(release) ?? [], others };
}

/** The attempts of the other workers that have had a success since these failures began. */
function peersOf(rows: readonly OutcomeRow[], all: readonly OutcomeRow[]): OutcomeTally {
  const since = Math.min(...rows.flatMap(({ failed, failedAt }) => (failed ? failedAt : [])));
  return sumOfTallies(all.filter((row) => !rows.includes(row) && row.succeededAt >= since));
}

function isHealthy(tally: OutcomeTally): boolean {
  return tally.succeeded >= 5 && failedShare(tally) < 0.25;
}

function keyOf({ kind, subject }: FailureCluster): string {
  return `failures ${kind} ${subject}`;
}

/** A cluster explains failures at its location that have one of its types, or its error code. */
function factsOf(
  cluster: FailureCluster,
  alike: readonly FailureCluster[],
  task: TaskView | undefined,
): FindingFacts {
  const { kind, subject, rows } = cluster;
  const location = `${kind} ${subject}`;
  const types = [cluster, ...alike].map((each) => each.rows[0]?.name);
  const explains = types.map((name) => ["failing", location, `type ${name}`]);
  const error = task && failureIn(task, cluster);
  if (error && codesOf(error).length > 0) explains.push([location, errorTrait(error)]);
  if (kind === "release")
    explains.push(...rows.map(({ worker }) => ["code replay-failed", `worker ${worker.id}`]));
  const traits = kind === "node" && isUnreached(error) ? [location, "unreached"] : [];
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
  scene: Scene,
  cluster: FailureCluster,
  alike: readonly FailureCluster[],
): Promise<Finding> {
  const { kind, rows, others } = cluster;
  const worst = rows.reduce((a, b) => (b.failed > a.failed ? b : a));
  const stored = (await readOutlines(scene.store, worst.tasks)).find(Boolean);
  const view = stored && viewOf(stored);
  const task = stored && scene.see(viewOf(stored));
  const [location, advice] = await describeLocation(scene, cluster, worst, task);
  const share = ({ failed, succeeded }: OutcomeTally) =>
    `${failed.toLocaleString("en")} of ${(failed + succeeded).toLocaleString("en")}`;
  const failure = task && failureIn(task, cluster);
  const isLocation = kind === "node" || kind === "worker";
  const statement: ProblemStatement = {
    headline: `attempts of ${worst.name} are failing ${location}`,
    cause:
      `Recently ${share(sumOfTallies(rows))} have failed, ` +
      `against ${share(others)} others${failure ? `: ${failureText(failure)}` : ""}`,
    subject: isLocation ? { kind, name: cluster.subject } : { kind: "type", name: worst.name },
  };
  const example = view && { task: view.id, queue: view.queue };
  return {
    ...warning(`failures-on-${kind}`, statement, advice),
    key: keyOf(cluster),
    ...example,
    [FACTS]: factsOf(cluster, alike, view),
  };
}

/** Where the attempts of a cluster fail, and what to do about it. */
async function describeLocation(
  { store }: Scene,
  { kind, subject }: FailureCluster,
  { worker, tasks }: OutcomeRow,
  task: TaskView | undefined,
): Promise<[location: string, advice: Advice]> {
  switch (kind) {
    case "release": {
      const words = ["Roll it back, or deploy a fix", ". For its workers, run:"] as const;
      return [`on release ${subject}`, advise(words, "etask workers list")];
    }
    case "worker":
      return [
        `on worker ${locationText(worker)}`,
        "Stop this worker, so that the others take its tasks. Then check its host and settings. " +
          "Queues and task types that only it serves wait meanwhile.",
      ];
    case "node": {
      const hint = "Keep tasks off it until it is repaired. Those that need this node then wait";
      const advice = adviseDrain([hint, ":"], subject, await listNodes(store), { isFailing: true });
      return [`on node ${subject}`, advice];
    }
    case "tag": {
      const tag = task?.tags.find((each) => digestOf(each) === subject);
      const words = ["Check the data and accounts that these tasks share", ":"] as const;
      if (tag === undefined) return ["with one tag", advise(words, `etask tasks get ${tasks[0]}`)];
      const command: Look = `etask tasks list ${shellOption("--tag", tag)}`;
      return [`with the tag ${tag}`, advise(words, command)];
    }
  }
}
