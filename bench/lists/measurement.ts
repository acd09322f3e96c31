import { deepStrictEqual } from "node:assert";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { ROOT } from "../../scripts/setup.mjs";
import type { Contender } from "../peers/contender.ts";
import { CONTENDERS } from "../peers/contenders.ts";
import { nodeProgram } from "../peers/node-program.ts";
import { ProgramProcess } from "../peers/program-process.ts";
import { cpuSecondsOf } from "../peers/usage.ts";
import { spreadOf } from "../spread.ts";
import type { Commands, Cost, Replies, Row } from "./protocol.ts";

const PROGRAM = fileURLToPath(new URL("./program.ts", import.meta.url));
const FILL_MS_MAX = 1_800_000;
const CALL_MS_MAX = 600_000;
const QUIET_CPU_SECONDS = 0.025;
const WARM_UP_CALLS = 3;
/** No further call of a row begins after so long. */
const ROW_MS_MAX = 4_000;

/** The modules in `clients/` of each contender. Each module gets new servers. */
const CLIENTS: Readonly<Record<string, readonly string[]>> = {
  "etask-postgres": ["etask", "bullmq"],
  "etask-etcd": ["etask", "bullmq"],
  "etask-embedded": ["etask", "bullmq"],
  "pg-boss": ["pg-boss"],
  "bullmq-aof": ["bullmq"],
};

/** The contenders that take part. */
export const ENTRANTS: readonly Contender[] = Object.keys(CLIENTS).flatMap((name) =>
  CONTENDERS.filter((each) => each.name === name),
);

/** What is measured for one table. */
export interface Plan {
  readonly size: number;
  /** The calls of each row that are counted. */
  readonly calls: number;
  readonly signal: AbortSignal;
}

/** The medians of a contender. Their CPU time is that of client and servers together. */
export type Costs = ReadonlyMap<Row, Cost>;

/** Measures all rows that a contender has. @throws AssertionError for a wrong answer. */
export async function measure(contender: Contender, plan: Plan): Promise<Costs> {
  const { size, signal } = plan;
  const { name, checkout = ROOT } = contender;
  const costs = new Map<Row, Cost>();
  for (const client of CLIENTS[name.replace(/-base$/, "")] ?? []) {
    await using servers = await contender.start();
    signal.throwIfAborted();
    const program = new ProgramProcess<Commands, Replies>(nodeProgram(client, PROGRAM));
    const end = () => program.end();
    signal.addEventListener("abort", end);
    try {
      const { connection, pids } = servers;
      const filling = { connection, size, ...(name.startsWith("etask-") && { checkout }) };
      const rows = await program.ask("fill", filling, FILL_MS_MAX);
      await servers.maintain?.();
      await untilQuiet(pids);
      for (const row of rows) costs.set(row, await mediansOf(() => call(program, pids, row), plan));
    } catch (error) {
      throw signal.aborted ? signal.reason : error;
    } finally {
      signal.removeEventListener("abort", end);
      await end();
    }
  }
  return costs;
}

/** Waits up to 30 s for a server's background work, such as etcd's compaction. */
async function untilQuiet(servers: readonly number[]): Promise<void> {
  for (let tries = 0; tries < 60; tries += 1) {
    const before = cpuSecondsOf(servers);
    await setTimeout(500);
    if (cpuSecondsOf(servers) - before < QUIET_CPU_SECONDS) return;
  }
}

async function mediansOf(callOnce: () => Promise<Cost>, { calls }: Plan): Promise<Cost> {
  const until = performance.now() + ROW_MS_MAX;
  const all: Cost[] = [];
  while (all.length < WARM_UP_CALLS + calls && performance.now() < until) {
    all.push(await callOnce());
  }
  const counted = all.slice(Math.min(WARM_UP_CALLS, all.length - 1));
  const median = (figure: keyof Cost) => spreadOf(counted.map((each) => each[figure])).median;
  return { cpuMs: median("cpuMs"), wallMs: median("wallMs") };
}

async function call(
  program: ProgramProcess<Commands, Replies>,
  servers: readonly number[],
  row: Row,
): Promise<Cost> {
  const expected = await program.ask("expect", { row }, CALL_MS_MAX);
  const before = cpuSecondsOf(servers);
  const { answer, cpuMs, wallMs } = await program.ask("call", { row }, CALL_MS_MAX);
  const serverMs = 1_000 * (cpuSecondsOf(servers) - before);
  deepStrictEqual({ row, answer: unordered(answer) }, { row, answer: unordered(expected) });
  return { cpuMs: cpuMs + serverMs, wallMs };
}

function unordered(answer: unknown): unknown {
  return Array.isArray(answer) ? answer.toSorted() : answer;
}
