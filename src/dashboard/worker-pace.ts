/**
 * Computes a worker's throughput and speed for the dashboard, from the statistics that workers
 * record for each task type (`kind`). `timesOthers` compares its speed: 2 means that its attempts
 * took twice as long as the other workers' attempts of the same types.
 */
import type { KindDone, WorkerPace } from "../client/worker-answer.ts";
import { hasOnlyRoutineFailures, type KindStatistics } from "../task/records/statistics.ts";

const KINDS_MAX = 10;
/** With fewer attempts, chance decides how long they take. */
const COMPARED_MIN = 5;

type ByWorker = ReadonlyMap<string, readonly KindStatistics[]>;

interface Sums {
  readonly count: number;
  readonly sumMs: number;
}

/** What one worker did in so many minutes. */
export function paceOf(byWorker: ByWorker, worker: string, minutes: number): WorkerPace {
  const own = byWorker.get(worker) ?? [];
  const all = [...byWorker.values()].flat();
  const names = [...new Set(own.map(({ name }) => name))];
  const kinds = names.map((name): KindDone & Sums => {
    const isOf = (kind: KindStatistics) => kind.name === name;
    const [here, everywhere] = [sumsOf(own.filter(isOf)), sumsOf(all.filter(isOf))];
    const others = everywhere.count - here.count;
    const othersMs = others > 0 ? (everywhere.sumMs - here.sumMs) / others : undefined;
    return { name, ...here, ...endsOf(own.filter(isOf)), runMs: mean(here), othersMs };
  });
  const total = sumsOf(own);
  return {
    count: total.count,
    ...endsOf(own),
    ...(hasOnlyRoutineFailures(own) && { routine: true }),
    runMs: mean(total),
    perMinute: minutes > 0 ? total.count / minutes : undefined,
    timesOthers: timesOthers(kinds),
    kinds: kinds
      .toSorted((a, b) => b.sumMs - a.sumMs)
      .slice(0, KINDS_MAX)
      .map(({ sumMs: _sum, ...kind }) => kind),
  };
}

/** Compares kind by kind, so a worker that has the long tasks does not count as slow. */
function timesOthers(kinds: readonly (KindDone & Sums)[]): number | undefined {
  const compared = kinds.filter(({ othersMs }) => othersMs !== undefined);
  const count = compared.reduce((sum, kind) => sum + kind.count, 0);
  const here = compared.reduce((sum, kind) => sum + kind.sumMs, 0);
  const there = compared.reduce((sum, kind) => sum + kind.count * (kind.othersMs ?? 0), 0);
  return count >= COMPARED_MIN && there > 0 ? here / there : undefined;
}

function sumsOf(kinds: readonly KindStatistics[]): Sums {
  const count = kinds.flatMap(({ ran }) => ran.counts).reduce((sum, each) => sum + each, 0);
  return { count, sumMs: kinds.reduce((sum, { ran }) => sum + ran.sumMs, 0) };
}

function endsOf(kinds: readonly KindStatistics[]): Pick<KindDone, "failed" | "retried"> {
  const sum = (ending: "failed" | "retry" | "timeout") =>
    kinds.reduce((all, { ended }) => all + (ended[ending] ?? 0), 0);
  return { failed: sum("failed"), retried: sum("retry") + sum("timeout") };
}

function mean({ count, sumMs }: Sums): number {
  return count === 0 ? 0 : sumMs / count;
}
