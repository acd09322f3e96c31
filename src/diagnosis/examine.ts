/**
 * The full health examination of `etask doctor` and the dashboard's health page. `examineStore`
 * checks the store's servers, space and latency. `examineWork` checks tasks and workers, including
 * checks that are too expensive to run periodically.
 */

import type { Runtime } from "../base/async/loop.ts";
import { byCause } from "../base/collections/by-cause.ts";
import { counted } from "../base/text/counted.ts";
import { firstFew } from "../base/text/first-few.ts";
import type { Clock } from "../base/time/clock.ts";
import { findStrandedTasks } from "../beat/stranded-tasks.ts";
import type { LimitView } from "../broker/limits/limit-view.ts";
import { statementText } from "../broker/why/statement.ts";
import type { Store } from "../store/store.ts";
import { parseStoreUrl, type StoreLocation } from "../store/store-url.ts";
import { META_KEY } from "../task/keys/keyspace.ts";
import type { Page } from "../task/read/page.ts";
import { INDEX_LAYOUT, LAYOUT_MAX, readMeta, SEED_LAYOUT } from "../task/records/meta.ts";
import type { MetaRecord } from "../task/records/records.ts";
import { withCauses } from "./causes.ts";
import { listenForRecords, recordFindings } from "./damaged-records.ts";
import { checkWork, type DiagnoseOptions } from "./diagnose.ts";
import { checkEtcd } from "./etcd.ts";
import { advise, error, type Finding, ok, warning } from "./finding.ts";
import { checkPostgres } from "./postgres.ts";
import { checkDisk, withoutEffectsOfNoWrites } from "./servers.ts";
import { checkSharing } from "./sharing.ts";
import { checkSilentWorkers } from "./silent-workers.ts";
import { checkSpace } from "./space.ts";
import { probeStore } from "./store-latency.ts";
import { checkUnattended } from "./unattended.ts";
import { checkWrittenAhead } from "./written-ahead.ts";

const KEYS_MAX = 5_000;
const LISTED_MAX = 1_000;

const SEED_GAIN = `With layout ${SEED_LAYOUT}, children, ticks and hooks keep their idempotency keys through a failover or restore`;
const INDEX_GAIN = `With layout ${INDEX_LAYOUT}, lists and bulk changes by state, queue, name or time no longer read all tasks`;

type Lister<Item> = { list(page: { limit: number }): Promise<Page<Item>> };

/** What `doctor` needs of an app. */
interface ExaminedApp {
  readonly checkedStore: Store;
  readonly tasks: Lister<unknown>;
  readonly limits: Lister<LimitView>;
}

/**
 * Checks all aspects of a store and yields each finding as soon as it is known. All checks are
 * bounded: on a large store they cover a part and say so.
 *
 * @throws SchemaVersionError (`SCHEMA_VERSION`) and StoreError when nothing more can be checked.
 */
export async function* examineStore(
  store: Store,
  url: string,
  runtime: Runtime,
): AsyncGenerator<Finding, void> {
  // First, because servers that are out of space say so, while the probe would just fail.
  const servers = await checkDriver(store.config?.location ?? parseStoreUrl(url), store);
  yield* servers;
  yield* await checkSpace(store, runtime.clock.now());
  yield* await checkSharing(store);
  if (!servers.some(({ code }) => code === "store-read-only"))
    yield await probeStore(store, runtime);
}

/**
 * The findings of `checkWork`, what it found to be fine, and the checks that read too much to run
 * all the time: for damaged records, stranded tasks, silent workers, and times from a wrong clock.
 */
export async function* examineWork(
  app: ExaminedApp,
  url: string,
  clock: Clock,
  options?: DiagnoseOptions,
): AsyncGenerator<Finding, void> {
  const store = app.checkedStore;
  const meta = await store.get(META_KEY);
  const layout = meta ? readMeta(meta) : { schema: 1 };
  using records = listenForRecords();
  // Reading the first tasks reports the damaged ones.
  const { items, cursor } = await app.tasks.list({ limit: LISTED_MAX });
  yield layoutFinding(layout, cursor !== undefined);
  const work = await checkWork(store, () => clock.now(), options);
  const stranded = await checkStranded(store, clock.now());
  const unattended = await checkUnattended(store);
  const problems = [...stranded, ...unattended.filter(({ level }) => level !== "ok")];
  const silent = await checkSilentWorkers(store, clock.now());
  const checksWithProblems = new Set(problems.map(({ check }) => check));
  if (silent.length > 0) checksWithProblems.add("workers").add("running");
  yield* silent;
  yield* work.filter(({ level, check }) => level !== "ok" || !checksWithProblems.has(check));
  yield* unattended;
  const limits = await app.limits.list({ limit: LISTED_MAX });
  const ahead = await checkWrittenAhead(store, limits.items, clock.now());
  yield* ahead;
  const { driver } = parseStoreUrl(url);
  if ((driver === "embedded" || driver === "memory") && ahead.length === 0) {
    yield ok("clocks", "no clock skew: an embedded store runs on one machine");
  }
  yield* stranded;
  yield recordFindings(records, items.length);
}

/** The layout is the version of the store's format. Deploys keep an older one, which is fine. */
function layoutFinding(
  { schema, unindexed }: Pick<MetaRecord, "schema" | "unindexed">,
  isLarge: boolean,
): Finding {
  const plan = advise(undefined, "etask store upgrade --dry-run");
  if (unindexed !== undefined) {
    const headline = `the upgrade to layout ${schema} is still running, or was interrupted`;
    const details = [
      "Until it is complete, lists and bulk changes read all tasks",
      "To complete it, run the command below without --dry-run",
    ];
    return warning("upgrade-incomplete", { headline, details }, plan);
  }
  const message = `key layout version ${schema}; this etask reads up to version ${LAYOUT_MAX}`;
  const gains = [
    ...(schema < SEED_LAYOUT ? [SEED_GAIN] : []),
    ...(schema < INDEX_LAYOUT && isLarge ? [INDEX_GAIN] : []),
  ];
  if (gains.length === 0) return ok("schema", message);
  const price = "An upgrade needs this release in all processes, and rules out a rollback";
  const statement = { headline: message, details: [...gains, price] };
  return { ...ok("schema", statementText(statement)), ...statement, ...plan };
}

/** The findings of both examinations, each cause followed by its consequences. */
export function causesFirst(findings: readonly Finding[]): Finding[] {
  const groups = byCause(withCauses(withoutEffectsOfNoWrites(findings)), ({ key }) => key);
  return groups.flatMap(({ cause, consequences }) => [cause, ...consequences]);
}

async function checkDriver(location: StoreLocation, store: Store): Promise<Finding[]> {
  switch (location.driver) {
    case "etcd":
      return checkEtcd(location, store);
    case "postgres":
      return checkPostgres(location);
    case "embedded":
      return [await checkDisk(location.directory)];
    case "memory":
      return [];
  }
}

/** Reports tasks that will never start or end, and says if it could not check all tasks. */
async function checkStranded(store: Store, now: number): Promise<Finding[]> {
  const { tasks, orphans, complete } = await findStrandedTasks(store, now, KEYS_MAX);
  const report = (found: readonly { id: string }[], what: string): Finding[] => {
    if (found.length === 0) return [];
    const count = `${complete ? "" : "at least "}${counted(found.length, "task")}`;
    const ids = found.map(({ id }) => id);
    const advice = advise(undefined, "etask store repair --dry-run");
    return [error("stranded", `${count} ${what}: ${firstFew(ids, 3)}`, advice)];
  };
  // An orphan is a running task without a live worker. `checkWork` reports those that are listed.
  const unlisted = orphans.filter(({ isListed }) => !isListed);
  const unlistedFindings = report(unlisted, "in the state running, but on no worker's list");
  const findings = [
    ...report(tasks, "cannot start because of a missing index entry"),
    ...unlistedFindings.map((finding) => ({ ...finding, check: "running" })),
  ];
  if (findings.length > 0 || complete) return findings;
  const note = `none in the first ${KEYS_MAX} records; check all: etask store repair --dry-run`;
  return [ok("stranded", note)];
}
