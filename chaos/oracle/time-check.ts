import { EPOCH_MS } from "../../sim/engine/life-clock.ts";
import { DIGEST } from "../../sim/events/notes.ts";
import type { Finding } from "../../sim/oracle/finding.ts";
import { beginsUndo, type TaskStep } from "../../sim/oracle/task-step.ts";
import type { Ledger } from "../../sim/world/ledger.ts";
import type { WatchBatch } from "../../src/store/store.ts";
import { claimOf } from "../../src/task/define/claim.ts";
import { parseTaskKey } from "../../src/task/keys/keyspace.ts";
import { currentState } from "../../src/task/records/current.ts";
import { decodeSpec } from "../../src/task/records/decode.ts";

/** Only for rounding to whole milliseconds. */
const ROUNDING_MS = 1;

/**
 * Checks that nothing happens too early by the true time, apart from differences between clocks.
 * `skewMs` is the largest difference between any two clocks.
 */
export class TimeCheck {
  readonly findings: Finding[] = [];
  readonly #ledger: Ledger;
  readonly #throttled = new Map<string, number>();

  constructor(ledger: Ledger) {
    this.#ledger = ledger;
  }

  /** Checks one revision with its time. */
  step(
    { revision, events }: WatchBatch,
    steps: readonly TaskStep[],
    now: number,
    skewMs: number,
  ): void {
    const at = EPOCH_MS + now;
    for (const { id, before, next, task } of steps) {
      const waited = task.spec ? currentState(task.spec, before) : before;
      // A deferred run has an own time, or none; its `dueAt` is that of the next check.
      const { dueAt } = waited?.deferred ?? waited ?? {};
      if (waited?.state !== "scheduled" || next?.state !== "pending" || dueAt === undefined)
        continue;
      // A task that sleeps between two steps is woken by them, and one that waits for an agent by
      // that agent.
      if (this.#ledger.moved.has(id) || waited.asleep || waited.calls) continue;
      if (beginsUndo(before, next)) continue;
      // A full list is due at once.
      if (task.spec?.collected && Object(task.spec.input).length === DIGEST.size) continue;
      if (this.#wasRetried(id, next.at - EPOCH_MS, skewMs)) continue;
      const early = dueAt - at - skewMs;
      if (early > ROUNDING_MS) {
        const what = `it was made ready ${Math.round(early)} ms before its time`;
        this.findings.push({ invariant: "I9", revision, subject: id, what });
      }
    }
    for (const event of events) {
      const parsed = parseTaskKey(event.key);
      if (parsed?.part !== "spec" || event.type !== "put" || event.entry.version > 1) continue;
      const spec = decodeSpec(event.entry.value);
      const claim = spec.throttle && claimOf(spec);
      if (claim === undefined) continue;
      const until = this.#throttled.get(claim) ?? 0;
      if (at + skewMs + ROUNDING_MS < until) {
        const what = `a second task of ${claim} within its period`;
        this.findings.push({ invariant: "I12", revision, subject: parsed.id, what });
      }
      this.#throttled.set(claim, spec.throttle?.until ?? 0);
    }
  }

  /** Whether a manual retry of its workflow was under way, which ends the backoff of a step. */
  #wasRetried(step: string, at: number, skewMs: number): boolean {
    const slackMs = skewMs + ROUNDING_MS;
    return [...this.#ledger.retries].some(
      ({ id, from = at, until = at }) =>
        step.startsWith(`${id}/`) && from - slackMs <= at && at <= until + slackMs,
    );
  }
}
