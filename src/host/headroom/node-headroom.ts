import type { Runtime } from "../../base/async/loop.ts";
import type { HeadroomRecord } from "../../task/records/process-records.ts";
import { HeadroomWatch } from "./headroom-watch.ts";
import type { ResolvedIdleOptions } from "./idle-options.ts";
import { IdleWork } from "./idle-work.ts";

export { type IdleOptions, type ResolvedIdleOptions, resolveIdleOptions } from "./idle-options.ts";

/**
 * Tells an agent whether its host has spare capacity (*headroom*) for the calls of idle tasks. It
 * measures the host as workers do, and adds one condition: no ordinary call may be running.
 */
export class NodeHeadroom {
  readonly work: IdleWork = new IdleWork();
  readonly #watch: HeadroomWatch;
  readonly #unmeasured: HeadroomRecord;
  /** Whether there was headroom at the last sample and why not, without the measured values. */
  #summary: string | undefined;

  /**
   * Without `limits` there is never headroom. Calls `changed` when headroom appears or disappears,
   * or an obstacle to it does.
   */
  constructor(runtime: Runtime, limits: ResolvedIdleOptions | undefined, changed: () => void) {
    const sampled = () => {
      const summary = [this.#watch.idle, ...this.#watch.obstacles].join();
      if (summary === this.#summary) return;
      this.#summary = summary;
      changed();
    };
    const why = [
      limits ? "the node has not been measured yet" : "the agent does not accept idle tasks",
    ];
    const nothing = { cpu: 0, memoryFree: 1, eventLoopDelayMs: 0, at: runtime.clock.now() };
    this.#unmeasured = { idle: false, why, ...nothing };
    this.#watch = new HeadroomWatch({ runtime, limits, work: this.work, sampled });
  }

  /** The headroom to publish, given that `others` ordinary calls are running. */
  recordWith(others: number): HeadroomRecord {
    const { record = this.#unmeasured } = this.#watch;
    if (others === 0) return record;
    const calls = others === 1 ? "another call is running" : `${others} other calls are running`;
    return { ...record, idle: false, why: [...record.why, calls] };
  }

  /** Samples once a second until `signal` aborts. */
  run(signal: AbortSignal): Promise<void> {
    return this.#watch.run(signal);
  }
}
