/**
 * A worker's pool of *runners*, the threads and processes that run isolated tasks. A runner is
 * started on demand and reused for further attempts. It is ended when it has been idle for too
 * long, has run too many attempts, or uses too much memory.
 *
 * Taking a runner never waits: each caller has a slot of the worker, so there are never more busy
 * runners than slots. If the pool is full and no idle runner has the wanted *make* (thread or
 * process, and memory limit), an idle one is ended first. So the total does not exceed the slots
 * either, except for a moment while a runner is being killed. The runner that worked last is taken
 * first, so that surplus ones stay idle and end.
 *
 * Runners that die are removed from the pool. After `close` it is empty, and starts none.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { within } from "../../base/async/within.ts";
import type { CancelTimer } from "../../base/time/clock.ts";
import { RunnerDiedError } from "./isolation-errors.ts";
import type { ResolvedIsolationOptions } from "./isolation-options.ts";
import { NEARLY } from "./lifeline.ts";
import { type KillReason, Runner, type RunnerMake } from "./runner.ts";

const CLOSE_MS_MAX = 5_000;

/** The runners of one worker. */
export class RunnerPool {
  readonly #options: ResolvedIsolationOptions;
  readonly #sizeMax: number;
  readonly #runtime: Runtime;
  readonly #all = new Set<Runner>();
  /** The idle runners, longest idle first, each with the function that cancels its idle timer. */
  readonly #idle = new Map<Runner, CancelTimer>();
  #closed = false;

  constructor(options: ResolvedIsolationOptions, sizeMax: number, runtime: Runtime) {
    this.#options = options;
    this.#sizeMax = sizeMax;
    this.#runtime = runtime;
  }

  /** An idle runner, or a new one. @throws RunnerDiedError (`RUNNER_DIED`) after `close`. */
  take(make: RunnerMake): Runner {
    if (this.#closed) throw new RunnerDiedError("The worker has stopped.");
    const idle = [...this.#idle.keys()].findLast((runner) => isUsableAs(runner, make));
    if (idle) {
      this.#removeFromIdle(idle);
      return idle;
    }
    if (this.#all.size >= this.#sizeMax) {
      const [longestIdle] = this.#idle.keys();
      if (longestIdle) this.#end(longestIdle, "recycled");
    }
    const runner = new Runner(make, this.#runtime.clock);
    this.#all.add(runner);
    runner.ended.then(() => this.#remove(runner));
    return runner;
  }

  /** Takes back a runner that has finished its request, and keeps it if it is still fit. */
  giveBack(runner: Runner): void {
    if (!runner.alive) return;
    if (this.#closed) this.#end(runner, "stopped");
    else if (this.#needsRecycling(runner)) this.#end(runner, "recycled");
    else {
      const end = () => this.#end(runner, "idle");
      this.#idle.set(runner, this.#runtime.clock.after(this.#options.idleMs, end));
    }
  }

  endIdle(): void {
    for (const runner of this.#idle.keys()) this.#end(runner, "stopped");
  }

  /** Ends all runners. Resolves when they have ended, or after 5 s. */
  async close(): Promise<void> {
    this.#closed = true;
    const all = [...this.#all];
    for (const runner of all) this.#end(runner, "stopped");
    const ended = Promise.all(all.map((each) => each.ended));
    await within(ended, { ms: CLOSE_MS_MAX, clock: this.#runtime.clock });
  }

  #needsRecycling({ runs, usedBytes, make }: Runner): boolean {
    // By default, a runner is replaced once it uses three quarters (`NEARLY`) of its memory limit.
    const { attemptsMax, recycleBytes = make.memoryBytes * NEARLY } = this.#options;
    return runs >= attemptsMax || usedBytes > recycleBytes;
  }

  #end(runner: Runner, reason: KillReason): void {
    this.#removeFromIdle(runner);
    runner.kill(reason);
  }

  #removeFromIdle(runner: Runner): void {
    this.#idle.get(runner)?.();
    this.#idle.delete(runner);
  }

  #remove(runner: Runner): void {
    this.#removeFromIdle(runner);
    this.#all.delete(runner);
  }
}

function isUsableAs({ make, alive }: Runner, { kind, memoryBytes }: RunnerMake): boolean {
  return alive && make.kind === kind && make.memoryBytes === memoryBytes;
}
