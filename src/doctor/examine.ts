import { statfs } from "node:fs/promises";
import type { App } from "../app/app.ts";
import type { Clock } from "../base/clock.ts";
import { firstFew } from "../base/first-few.ts";
import type { LoopWorld } from "../base/loop.ts";
import { viewWork } from "../broker/queues/work-view.ts";
import type { Store } from "../index.ts";
import { parseStoreUrl, type StoreLocation } from "../store/store-url.ts";
import { SCHEMA_VERSION } from "../task/records/meta.ts";
import { checkBeat } from "./beat.ts";
import { clockFindings } from "./clocks.ts";
import { checkEtcd } from "./etcd.ts";
import { error, type Finding, ok, warning } from "./finding.ts";
import { nodeFindings } from "./nodes.ts";
import { probeStore } from "./probe.ts";
import { listenForRecords, readSomeTasks, recordFindings } from "./records.ts";
import { checkSpace } from "./space.ts";
import { checkKinds, checkRunning, queueFindings } from "./work.ts";
import { checkWrittenAhead } from "./written-ahead.ts";

const FREE_BYTES_MIN = 256 * 1024 ** 2;

/**
 * Checks all aspects of a store and yields each finding as soon as it is known. All checks are
 * bounded: on a large store they cover a part and say so.
 *
 * @throws SchemaVersionError (`SCHEMA_VERSION`) and StoreError when nothing more can be checked.
 */
export async function* examineStore(
  store: Store,
  url: string,
  world: LoopWorld,
): AsyncGenerator<Finding, void> {
  // First, because servers that are out of space say so, while the probe would just fail.
  yield* await checkDriver(parseStoreUrl(url));
  yield* await checkSpace(store, world.clock.now());
  yield await probeStore(store, world);
}

/**
 * Looks at what is in a store, from all sides. Everything is bounded: of a large one it looks at a
 * part and says so.
 */
export async function* examineWork(
  app: App,
  url: string,
  clock: Clock,
): AsyncGenerator<Finding, void> {
  const { store } = app;
  yield ok("schema", `key layout version ${SCHEMA_VERSION} matches this version of etask`);
  using records = listenForRecords();
  const tasks = await readSomeTasks(app);
  const { running, workers, queues } = await viewWork(store, clock.now());
  yield* queueFindings(workers, queues);
  yield* await checkKinds(store, workers, queues);
  yield* await checkRunning(store, running, workers);
  yield* nodeFindings((await app.agents.nodes()).items);
  yield* await checkBeat(store, () => clock.now());
  yield await checkSchedules(app);
  const { driver } = parseStoreUrl(url);
  const ahead = await checkWrittenAhead(app, clock.now());
  yield* ahead;
  if (driver === "etcd") yield* clockFindings(workers, running.tasks, clock.now());
  else if (ahead.length === 0) {
    yield ok("clocks", "no clock skew: an embedded store runs on one machine");
  }
  yield recordFindings(records, tasks);
}

async function checkDriver(location: StoreLocation): Promise<Finding[]> {
  switch (location.driver) {
    case "etcd":
      return checkEtcd(location);
    case "embedded":
      return [await checkDisk(location.directory)];
    case "memory":
      return [];
  }
}

async function checkDisk(directory: string): Promise<Finding> {
  const { bavail, bsize } = await statfs(directory);
  const freeBytes = bavail * bsize;
  const mib = freeBytes / 1024 ** 2;
  const free = mib >= 1024 ? `${(mib / 1024).toFixed(1)} GiB` : `${Math.floor(mib)} MiB`;
  const message = `${free} free on the disk that holds ${directory}`;
  if (freeBytes >= FREE_BYTES_MIN) return ok("disk", message);
  return error("disk", message, "Free up disk space: tasks cannot be stored on a full disk.");
}

/** Most schedules that are checked. */
const SCHEDULES_MAX = 1_000;

/**
 * Reports running schedules that the code no longer declares: after a rename they would run twice.
 */
async function checkSchedules({ schedules }: App): Promise<Finding> {
  const { items } = await schedules.list({ limit: SCHEDULES_MAX });
  const dropped = items.filter(({ nextRun, declared }) => nextRun && declared?.droppedAt);
  const names = dropped.map(({ name }) => name);
  if (names.length === 0) return ok("schedules", "no schedules left over from older code");
  return warning(
    "schedules",
    `removed from the code but still running: ${firstFew(names, 5)}`,
    `If you renamed or removed them on purpose, run: etask schedules remove ${names.slice(0, 5).join(" ")}`,
  );
}
