import { setTimeout as sleep } from "node:timers/promises";
import type { Client, Job } from "./contender.ts";
import {
  type Commands,
  type Ended,
  latencyOf,
  nowMs,
  type Tally,
  type WorkReply,
} from "./protocol.ts";

const REPORT_MS = 50;

/** Start times that are kept at most. */
const SAMPLES_MAX = 1_000_000;

/** A client that works until it is stopped. */
export interface Working {
  tally(): Tally;
  stop(): Promise<WorkReply>;
}

/** Starts working and says at most every 50 ms how many tasks have ended, while that changes. */
export async function startWorking(
  client: Client,
  { queue, concurrency, limit, timed, silent }: Commands["work"],
  say: (ended: Ended) => void,
): Promise<Working> {
  const starts: number[] = [];
  const startedAt: number[] = [];
  const seen = { finished: 0, firstAt: 0, lastAt: 0, updates: 0, calls: 0 };
  const stopClient = await client.work({
    queue,
    concurrency,
    ...(limit && { limit }),
    run: (job, report) => {
      if (timed && startedAt.length < SAMPLES_MAX) startedAt.push(Date.now());
      if (seen.firstAt === 0) seen.firstAt = nowMs();
      if (job.at !== undefined && starts.length < SAMPLES_MAX) starts.push(nowMs() - job.at);
      if (job.lastsMs !== undefined) return sleep(job.lastsMs);
      return job.progress && runReporting(job.progress, report, () => (seen.updates += 1));
    },
    finished: (count) => {
      seen.finished += count;
      seen.lastAt = nowMs();
    },
    called: () => {
      seen.calls += 1;
    },
  });
  let said = 0;
  const tell = () => {
    if (seen.finished !== said) say({ finished: seen.finished, at: seen.lastAt });
    said = seen.finished;
  };
  const timer = silent ? undefined : setInterval(tell, REPORT_MS);
  let tallied = 0;
  return {
    tally: () => {
      const finished = seen.finished - tallied;
      tallied = seen.finished;
      return { finished, at: seen.lastAt, waitedMs: starts.splice(0) };
    },
    stop: async () => {
      await stopClient();
      clearInterval(timer);
      tell();
      const latency = starts.length > 0 && { starts: latencyOf(starts) };
      return { ...seen, ...latency, ...(timed && { startedAt, waitedMs: starts }) };
    },
  };
}

/** Runs for a while and reports its progress now and then, as a handler would. */
async function runReporting(
  { forMs, everyMs }: NonNullable<Job["progress"]>,
  report: (percent: number) => unknown,
  counted: () => void,
): Promise<void> {
  const steps = Math.max(1, Math.floor(forMs / everyMs));
  for (let step = 1; step <= steps; step += 1) {
    await sleep(everyMs);
    await report((100 * step) / steps);
    counted();
  }
}
