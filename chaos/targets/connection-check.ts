import type { Finding } from "../../sim/oracle/finding.ts";
import { systemClock } from "../../src/base/time/clock.ts";
import { finding, type Row } from "../oracle/judge.ts";
import type { PostgresCluster } from "./postgres-cluster.ts";

const SAMPLE_MS = 400;
const BACKENDS = `select application_name as process, pid,
    concat_ws(' ', state, wait_event, left(query, 24)) as activity
  from pg_stat_activity where backend_type = 'client backend'`;

/** A row of `pg_stat_activity`. */
export type Backend = { readonly process: string; readonly pid: number; readonly activity: string };

/** Checks that no process holds more connections than its bound. */
export class ConnectionCheck {
  readonly #boundOf: (process: string) => number | undefined;
  /** The backends of each process at the time when it had the most. */
  readonly #peaks = new Map<string, readonly Backend[]>();
  #previous = new Set<number>();
  #samples = 0;

  /** Processes without a bound are ignored. */
  constructor(boundOf: (process: string) => number | undefined) {
    this.#boundOf = boundOf;
  }

  /** Samples whichever server is the primary, until `signal` aborts. */
  async follow(cluster: PostgresCluster, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      // There is no primary during a failover.
      const rows = await cluster.primary.sql(BACKENDS).catch(() => undefined);
      if (rows) this.add(rows as Backend[]);
      await systemClock.sleep(SAMPLE_MS);
    }
  }

  /** Counts backends that the previous sample had too, because each takes a moment to exit. */
  add(sample: readonly Backend[]): void {
    const lasting = sample.filter(({ pid }) => this.#previous.has(pid));
    for (const name of new Set(lasting.map(({ process }) => process))) {
      if (this.#boundOf(name) === undefined) continue;
      const own = lasting.filter(({ process }) => process === name);
      if (own.length > (this.#peaks.get(name)?.length ?? 0)) this.#peaks.set(name, own);
    }
    this.#previous = new Set(sample.map(({ pid }) => pid));
    this.#samples += 1;
  }

  /** The line for the verdict. */
  row(): Row {
    const findings: Finding[] = [];
    if (this.#peaks.size === 0) findings.push(finding("P1", "run", "no process was seen"));
    let most = 0;
    for (const [process, backends] of this.#peaks) {
      const bound = this.#boundOf(process) ?? 0;
      most = Math.max(most, backends.length);
      if (backends.length <= bound) continue;
      const what = `it held ${backends.length} connections, and its bound is ${bound}`;
      findings.push(finding("P1", process, `${what}: ${activitiesOf(backends)}`));
    }
    const counts = `${this.#samples} samples of ${this.#peaks.size} processes, at most ${most} each`;
    return { invariant: "P1", title: "connections within the bound", counts, findings };
  }
}

function activitiesOf(backends: readonly Backend[]): string {
  const counts = new Map<string, number>();
  for (const { activity } of backends) counts.set(activity, (counts.get(activity) ?? 0) + 1);
  return [...counts].map(([activity, count]) => `${count} ${activity}`).join("; ");
}
