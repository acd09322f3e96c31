/**
 * Detects clock skew between hosts, for the health checks.
 *
 * No host is asked for its time. But workers write timestamps into their records, and the store's
 * revisions show the true order of writes. That allows two checks:
 *
 * 1. A stored timestamp was written in the past. If it lies in this machine's future, the writer's
 * clock is ahead by at least the difference.
 *
 * 2. Of two workers, the one that registered later should not have the earlier timestamp. A store
 * outage can delay a registration, so only large differences count.
 *
 * Small differences, and a clock that is behind this machine's, otherwise go unnoticed.
 */

import { counted } from "../base/text/counted.ts";
import type { LiveWorker, RunningList } from "../broker/queues/work-view.ts";
import { OPERATING_STEPS } from "../broker/why/operating-steps.ts";
import { type Finding, ok, warning } from "./finding.ts";

/** Smaller differences have no noticeable effect. */
const AHEAD_MS_MIN = 1_000;
/** The longest delay of a registration: its lease and its commit are each tried for 10 s. */
const REGISTRATION_MS_MAX = 20_000;

/** Findings about clocks; `now` must be read on this machine after everything else. */
export function clockFindings(
  workers: readonly LiveWorker[],
  running: RunningList["tasks"],
  now: number,
): Finding[] {
  const hosts = new Set(workers.map(({ host }) => host));
  const findings = [...aheadFindings(workers, running, now), ...orderFindings(workers)];
  if (findings.length > 0) return findings;
  const others = counted(hosts.size, "host");
  return [ok("clocks", `no clock skew between this machine and ${others} with live workers`)];
}

/** Check 1: hosts whose newest timestamp lies in the future. */
function aheadFindings(
  workers: readonly LiveWorker[],
  running: RunningList["tasks"],
  now: number,
): Finding[] {
  const hostOf = new Map(workers.map(({ id, host }) => [id, host]));
  const latest = new Map<string, number>();
  const noteTime = (host: string | undefined, time: number | undefined) => {
    if (host === undefined || time === undefined) return;
    latest.set(host, Math.max(latest.get(host) ?? time, time));
  };
  for (const { host, startedAt } of workers) noteTime(host, startedAt);
  for (const { worker, takenAt } of running) noteTime(hostOf.get(worker), takenAt?.getTime());
  return [...latest].flatMap(([host, time]) => {
    const aheadMs = time - now;
    if (aheadMs < AHEAD_MS_MIN) return [];
    const by = `by at least ${seconds(aheadMs)}`;
    const headline = `the clock of ${host} is ahead of this machine's ${by}`;
    return [
      { ...warning("clock-skew", headline, OPERATING_STEPS.syncClocks()), key: `clock of ${host}` },
    ];
  });
}

/** Check 2: compares each worker with the highest timestamp among those registered before it. */
function orderFindings(workers: readonly LiveWorker[]): Finding[] {
  const worst = new Map<string, { earlier: LiveWorker; later: LiveWorker; byMs: number }>();
  const ordered = workers.toSorted((a, b) => a.revision - b.revision);
  let highest: LiveWorker | undefined;
  for (const worker of ordered) {
    const byMs = (highest?.startedAt ?? 0) - worker.startedAt - REGISTRATION_MS_MAX;
    if (highest && highest.host !== worker.host && byMs > 0) {
      const pair = `${highest.host} ${worker.host}`;
      const largest = worst.get(pair);
      if (!largest || largest.byMs < byMs)
        worst.set(pair, { earlier: highest, later: worker, byMs });
    }
    if (!highest || worker.startedAt > highest.startedAt) highest = worker;
  }
  return [...worst.values()].map(({ earlier, later, byMs }) => {
    const hosts = `${earlier.host} and ${later.host}`;
    const headline =
      `clock skew between ${hosts} of at least ${seconds(byMs)}: ` +
      `${later.host} registered later, but with an earlier timestamp`;
    return {
      key: `clocks of ${hosts}`,
      ...warning("clock-skew", headline, OPERATING_STEPS.syncClocks()),
    };
  });
}

/** A difference between clocks, as in "1.5 s". */
export function seconds(ms: number): string {
  return `${(ms / 1_000).toFixed(1)} s`;
}
