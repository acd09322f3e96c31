/**
 * Names what failures share: a release, a worker, a node or a tag. It compares the counts in the
 * workers' records (`worker/peers/recent-outcomes.ts`), one task type at a time. Failures are a
 * cluster only if other attempts of their type succeed.
 */

import { inLanes } from "../base/async/lanes.ts";
import { groupBy } from "../base/collections/group-by.ts";
import { shellOption, shellWord } from "../base/text/shell-word.ts";
import { digestOf } from "../base/values/digest.ts";
import type { NodeFailures } from "../broker/nodes/list.ts";
import type { Store } from "../store/store.ts";
import { failureText } from "../task/failure.ts";
import { MINUTES_KEPT_MS } from "../task/keys/stat-keys.ts";
import { placeText } from "../task/keys/worker-name.ts";
import { type LiveWorker, readWorkers } from "../task/read/live-workers.ts";
import { readOutlines } from "../task/read/outline.ts";
import { readEachRelease } from "../task/read/read-statistics.ts";
import { readReleases } from "../task/read/releases.ts";
import { type AttemptView, type TaskView, viewOf } from "../task/read/view.ts";
import { keepsFailing, type OutcomeCounts } from "../task/records/member-records.ts";
import type { KindStatistics } from "../task/records/statistics.ts";
import { errorTrait } from "./causes.ts";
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
/** Fewer failing tasks may each have a cause of their own. */
const TASKS_MIN = 3;
/** How many times as often as the others a cluster fails, at least. */
const RATIO_MIN = 2.5;
/** The G-test's statistic that chance exceeds about once in 50,000 comparisons. */
const G_MIN = 18;
/** The statistics from this long before and after a deploy tell whether it began the failures. */
const AROUND_MS = 180_000;

type Tally = Pick<OutcomeCounts, "succeeded" | "failed">;
type Row = OutcomeCounts & { readonly worker: LiveWorker };

interface Cluster {
  readonly kind: "release" | "worker" | "node" | "tag";
  readonly subject: string;
  readonly rows: readonly Row[];
  readonly others: Tally;
}

/** One finding for each release, worker, node or tag on which failures cluster. */
export async function checkClusters(
  scene: Scene,
  workers: readonly LiveWorker[],
): Promise<Finding[]> {
  const rows = rowsOf(workers);
  const whole = rows.filter(({ tag, node }) => tag === undefined && node === undefined);
  const deploy = await readDeploy(scene, whole);
  const clusters = [...groupBy(rows, ({ name }) => name)].flatMap(([name, own]) => {
    const ofWorkers = whole.filter((row) => row.name === name);
    // These compare attempts within each worker, so they also explain a worker that stands out.
    const shared = [...sharing("node", own), ...sharing("tag", own)];
    const releases = ofReleases(ofWorkers, deploy);
    const explained = new Set(
      [...shared, ...releases].flatMap(({ rows }) => rows.map(({ worker }) => worker)),
    );
    const single = ofWorkers
      .filter(({ worker }) => !explained.has(worker))
      .flatMap((row) => clusterOf("worker", row.worker.id, [row], peersOf([row], ofWorkers)));
    return [...releases, ...single, ...shared];
  });
  const worst = clusters.toSorted((a, b) => sumOf(b.rows).failed - sumOf(a.rows).failed);
  const distinct = [...groupBy(worst, keyOf).values()].slice(0, CLUSTERS_MAX);
  const found = await inLanes(distinct, async ([first, ...others]) =>
    first ? [await findingOf(scene, first, others)] : [],
  );
  return found.flat();
}

/** The nodes that have the finding `failures-on-node`, each with the type that fails most. */
export async function readFailingNodes(store: Store): Promise<Map<string, NodeFailures>> {
  const types = [...groupBy(rowsOf(await readWorkers(store)), ({ name }) => name)];
  const found = types.flatMap(([name, own]) =>
    sharing("node", own).map(({ subject, rows }) => {
      const { failed, succeeded } = sumOf(rows);
      return [subject, { name, failed, attempts: failed + succeeded }] as const;
    }),
  );
  return new Map(found.sort(([, a], [, b]) => a.failed - b.failed));
}

function rowsOf(workers: readonly LiveWorker[]): Row[] {
  return workers.flatMap((worker) => worker.outcomes?.map((row) => ({ ...row, worker })) ?? []);
}

function sharing(kind: "node" | "tag", all: readonly Row[]): Cluster[] {
  return [...groupBy(all, (row) => row[kind] ?? "")].flatMap(([subject, rows]) => {
    const others = rows.map((row) => ({
      succeeded: row.othersSucceeded,
      failed: row.othersFailed,
    }));
    return subject === "" ? [] : clusterOf(kind, subject, rows, sumOf(others));
  });
}

/** Compares each release with those that run beside it, or else with those that it has replaced. */
function ofReleases(all: readonly Row[], deploy: Deploy | undefined): Cluster[] {
  return [...groupBy(all, ({ worker }) => worker.release ?? "")].flatMap(([release, rows]) => {
    if (release === "" || rows.some(works)) return [];
    if (rows.length < all.length) return clusterOf("release", release, rows, peersOf(rows, all));
    if (deploy?.release !== release) return [];
    const tallyOf = (kinds: readonly KindStatistics[]) =>
      sumOf(
        kinds
          .filter(({ name }) => name === rows[0]?.name)
          .map(({ ended: { succeeded = 0, failed = 0, retry = 0, timeout = 0 } }) => ({
            succeeded,
            failed: failed + retry + timeout,
          })),
      );
    if (works(tallyOf(deploy.own))) return [];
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
  rows: readonly Row[],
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

/** The other workers' attempts, of those that have had a success since these failures began. */
function peersOf(rows: readonly Row[], all: readonly Row[]): Tally {
  const since = Math.min(...rows.flatMap(({ failed, failedAt }) => (failed ? failedAt : [])));
  return sumOf(all.filter((row) => !rows.includes(row) && row.succeededAt >= since));
}

function clusterOf(
  kind: Cluster["kind"],
  subject: string,
  rows: readonly Row[],
  others: Tally,
): Cluster[] {
  const own = sumOf(rows);
  const tasks = [...new Set(rows.flatMap((row) => row.tasks))];
  const g = 2 * (logLikelihood(own) + logLikelihood(others) - logLikelihood(sumOf([own, others])));
  const standsOut = g >= G_MIN && rateOf(own) >= RATIO_MIN * rateOf(others);
  const isMany = tasks.length >= TASKS_MIN && keepsFailing({ ...own, tasks });
  return standsOut && isMany ? [{ kind, subject, rows, others }] : [];
}

function logLikelihood({ succeeded, failed }: Tally): number {
  const term = (count: number) => count && count * Math.log(count / (succeeded + failed));
  return term(succeeded) + term(failed);
}

function works(tally: Tally): boolean {
  return tally.succeeded >= 5 && rateOf(tally) < 0.25;
}

function rateOf({ succeeded, failed }: Tally): number {
  return failed / (succeeded + failed);
}

function sumOf(tallies: readonly Tally[]): Tally {
  const sum = (end: keyof Tally) => tallies.reduce((all, tally) => all + tally[end], 0);
  return { succeeded: sum("succeeded"), failed: sum("failed") };
}

function keyOf({ kind, subject }: Cluster): string {
  return `failures ${kind} ${subject}`;
}

/** A cluster explains the failures of its types in its place, and others there with its code. */
function factsOf(
  cluster: Cluster,
  alike: readonly Cluster[],
  task: TaskView | undefined,
): FindingFacts {
  const { kind, subject, rows } = cluster;
  const place = `${kind} ${subject}`;
  const explains = [cluster, ...alike].map((each) => [
    "failing",
    place,
    `type ${each.rows[0]?.name}`,
  ]);
  const error = task && failureIn(task, cluster);
  if (error && codesOf(error).length > 0) explains.push([place, errorTrait(error)]);
  if (kind === "release")
    explains.push(...rows.map(({ worker }) => ["code replay-failed", `worker ${worker.id}`]));
  const traits = kind === "node" && isUnreached(error) ? [place, "unreached"] : [];
  const remedies = kind === "node" ? [{ action: "drainAgent", agent: subject } as const] : [];
  return { explains, traits, remedies };
}

/** The last error of a task in the cluster's place. A later attempt may have run elsewhere. */
function failureIn({ attempts, error }: TaskView, { kind, subject, rows }: Cluster) {
  const isThere = ({ agent = subject, worker }: AttemptView) =>
    rows.some((row) => row.worker.id === worker) && (kind !== "node" || agent === subject);
  return attempts.findLast((each) => each.error && isThere(each))?.error ?? error;
}

async function findingOf(
  { store, see }: Scene,
  cluster: Cluster,
  alike: readonly Cluster[],
): Promise<Finding> {
  const { kind, subject, rows, others } = cluster;
  const { name, worker, tasks } = rows.reduce((a, b) => (b.failed > a.failed ? b : a));
  const stored = (await readOutlines(store, tasks)).find(Boolean);
  const view = stored && viewOf(stored);
  const task = stored && see(viewOf(stored));
  const tag = task?.tags.find((each) => digestOf(each) === subject);
  const [place, advice] = {
    release: [
      `on release ${subject}`,
      advise("Roll it back, or deploy a fix. For its workers, run:", "etask workers list"),
    ],
    worker: [
      `on worker ${placeText(worker)}`,
      "Stop this worker, so that the others take its tasks. Then check its host and settings. " +
        "Queues and task types that only it serves wait meanwhile.",
    ],
    node: [
      `on node ${subject}`,
      advise(
        "Keep tasks off it until it is repaired. Those that need this node then wait:",
        `etask agents drain ${shellWord(subject)}`,
      ),
    ],
    tag: [
      tag === undefined ? "with one tag" : `with the tag ${tag}`,
      advise(
        "Check the data and accounts that these tasks share:",
        tag === undefined
          ? `etask tasks get ${tasks[0]}`
          : `etask tasks list ${shellOption("--tag", tag)}`,
      ),
    ],
  }[kind] as [string, Advice];
  const share = ({ failed, succeeded }: Tally) =>
    `${failed.toLocaleString("en")} of ${(failed + succeeded).toLocaleString("en")}`;
  const failure = task && failureIn(task, cluster);
  const message =
    `attempts of ${name} are failing ${place}. Recently ${share(sumOf(rows))} have failed, ` +
    `against ${share(others)} others${failure ? `: ${failureText(failure)}` : ""}`;
  const example = view && { task: view.id, queue: view.queue };
  return {
    ...warning(`failures-on-${kind}`, message, advice),
    key: keyOf(cluster),
    ...example,
    [FACTS]: factsOf(cluster, alike, view),
  };
}
