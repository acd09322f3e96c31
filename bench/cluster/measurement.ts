import { cpuSecondsOf } from "../peers/usage.ts";
import type { Hosts } from "./hosts.ts";
import type { Commands } from "./protocol.ts";
import type { Figures } from "./report.ts";
import type { CountedServers } from "./servers.ts";
import { readTraffic, receivedBy } from "./traffic.ts";

/** Runs a load until it is steady, and then measures it. An idle load's costs are per second. */
export async function measure(
  hosts: Hosts,
  servers: CountedServers,
  flow: Omit<Commands["send"], "timed">,
): Promise<Figures> {
  await hosts.send({ ...flow, seconds: flow.load.warmUpSeconds, timed: false });
  const before = await readCounters(hosts, servers);
  await hosts.send({ ...flow, timed: true });
  const after = await readCounters(hosts, servers);
  const waits = Float64Array.from(await hosts.endRow()).sort();

  const waitAt = (share: number) => waits[Math.ceil(waits.length * share) - 1];
  const tasks = after.started - before.started;
  const units = flow.rate === 0 ? after.seconds - before.seconds : tasks;
  const each = (name: Exclude<keyof typeof after, "traffic">) =>
    (after[name] - before[name]) / units;
  const received = (pids: readonly number[]) =>
    before.traffic && after.traffic && receivedBy(pids, before.traffic, after.traffic);
  const kbOf = (bytes: readonly number[] | undefined) =>
    bytes && bytes.reduce((sum, count) => sum + count, 0) / 1_000 / units;
  return {
    tasks,
    waitP50: waitAt(0.5),
    waitP90: waitAt(0.9),
    waitMax: waitAt(1),
    statements: each("statements"),
    commits: each("commits"),
    workersKb: kbOf(received(hosts.workerPids)),
    producersKb: kbOf(received(hosts.producerPids)),
    connections: received(hosts.workerPids)?.length,
    serverMs: servers.pids.length > 0 ? each("serverMs") : undefined,
    workersMs: each("workersMs"),
    producersMs: each("producersMs"),
  };
}

async function readCounters(hosts: Hosts, servers: CountedServers) {
  const { port } = servers.connection;
  const [counts, statements = Number.NaN, traffic] = await Promise.all([
    hosts.count(),
    servers.statements?.(),
    port === undefined ? undefined : readTraffic(Number(port)),
  ]);
  return {
    ...counts,
    statements,
    traffic,
    seconds: performance.now() / 1_000,
    serverMs: cpuSecondsOf(servers.pids) * 1_000,
    workersMs: cpuSecondsOf(hosts.workerPids) * 1_000,
    producersMs: cpuSecondsOf(hosts.producerPids) * 1_000,
  };
}
