/** The order of a run: system by system, a new server for each table, more workers for each row. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { say } from "../../scripts/setup.mjs";
import { SLACK_MS } from "../peers/stage.ts";
import { Hosts } from "./hosts.ts";
import { type Load, PLAIN, rateOf } from "./loads.ts";
import { measure } from "./measurement.ts";
import type { Setup } from "./protocol.ts";
import { lineOf, type Row, type Subject } from "./report.ts";
import type { CountedServers } from "./servers.ts";
import { type System, whyUnfit } from "./systems.ts";

const WARM_UP = { rate: 200, seconds: 1, timed: false };
const WARM_UP_LOAD: Load = { ...PLAIN, durationsMs: [1] };

/** What a run measures. */
export interface Plan {
  readonly systems: readonly System[];
  readonly loads: readonly Load[];
  /** In ascending order. */
  readonly workers: readonly number[];
  readonly queues: readonly number[];
  readonly seconds: number;
  readonly rate: number;
  readonly processes: number;
  /** Ends the run after the current row. */
  readonly signal: AbortSignal;
}

/** Measures and prints every row. A failure is noted, and ends only the rows on its server. */
export async function measureAll(plan: Plan): Promise<readonly Row[]> {
  const rows: Row[] = [];
  for (const system of plan.systems) {
    for await (const row of rowsOfSystem(plan, system)) {
      const seconds = Math.round(process.uptime());
      say(`${seconds} s, ${row.load.name}, queues: ${row.queues} ${lineOf(row)}`);
      rows.push(row);
      if (plan.signal.aborted) return rows;
    }
  }
  return rows;
}

async function* rowsOfSystem(plan: Plan, system: System): AsyncGenerator<Row, void> {
  const missing = await system.missing();
  const subjects = plan.loads.flatMap((load) =>
    plan.queues.map((queues) => ({ title: system.title, load, queues })),
  );
  let hosts: Hosts | undefined;
  try {
    for (const subject of subjects) {
      const why = missing ?? whyUnfit(system, subject.load, subject.queues);
      if (why !== undefined) {
        yield { ...subject, absent: { kind: missing ? "missing" : "cannot", why } };
        continue;
      }
      try {
        if (hosts === undefined) {
          hosts = new Hosts(system.client, Math.min(plan.processes, Math.max(...plan.workers)));
          await warmUp(system, hosts);
        }
        yield* rowsOnServer(plan, system, hosts, subject);
      } catch (error) {
        await hosts?.[Symbol.asyncDispose]();
        hosts = undefined;
        yield { ...subject, absent: { kind: "failed", why: String(error) } };
      }
    }
  } finally {
    await hosts?.[Symbol.asyncDispose]();
  }
}

async function warmUp(system: System, hosts: Hosts): Promise<void> {
  await using servers = await system.start();
  const setup = setupOf(system, servers, WARM_UP_LOAD, 1);
  await hosts.open(setup);
  await hosts.send({ ...setup, ...WARM_UP });
  await hosts.endRow();
  await hosts.close();
}

async function* rowsOnServer(
  plan: Plan,
  system: System,
  hosts: Hosts,
  subject: Subject,
): AsyncGenerator<Row, void> {
  await using servers = await system.start();
  const setup = setupOf(system, servers, subject.load, subject.queues);
  await hosts.open(setup);
  // Commits must not wait for the files of the new server to reach the disk.
  await promisify(execFile)("sync", { timeout: SLACK_MS });
  for (const workers of plan.workers) {
    await hosts.growTo(workers, setup);
    const rate = rateOf(subject.load, workers) ?? plan.rate;
    const figures = await measure(hosts, servers, { ...setup, rate, seconds: plan.seconds });
    const commits = system.client === "etask" ? figures.commits : undefined;
    yield { ...subject, figures: { ...figures, workers, commits } };
  }
  await hosts.close();
}

function setupOf(
  { checkout }: System,
  { connection }: CountedServers,
  load: Load,
  count: number,
): Setup {
  const queues = Array.from({ length: count }, (_, index) => `queue-${index}`);
  return { connection, load, queues, checkout };
}
