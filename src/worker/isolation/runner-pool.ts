/**
 * The runners of one worker: started on demand, kept for further attempts, and ended when they are
 * worn out or idle for too long.
 *
 * Taking a runner never waits. Each caller has a slot of the worker, so there are never more busy
 * runners than slots. An idle runner of another kind or memory limit is ended if needed, so that
 * there are no more runners than slots in total. (A runner that is being killed may outlive its
 * slot for a moment.) The runner that worked last is taken first, so that surplus ones stay idle
 * and end.
 *
 * Runners that have died are forgotten. After `close` there are none, and none is started.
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
  /** Longest idle first. */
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
    const idle = [...this.#idle.keys()].findLast((runner) => isOf(runner, make));
    if (idle) {
      this.#unlist(idle);
      return idle;
    }
    if (this.#all.size >= this.#sizeMax) {
      const [other] = this.#idle.keys();
      if (other) this.#end(other, "recycled");
    }
    const runner = new Runner(make, this.#runtime.clock);
    this.#all.add(runner);
    runner.ended.then(() => this.#forget(runner));
    return runner;
  }

  /** Takes back a runner that has answered. */
  giveBack(runner: Runner): void {
    if (!runner.alive) return;
    if (this.#closed) this.#end(runner, "stopped");
    else if (this.#worn(runner)) this.#end(runner, "recycled");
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

  #worn({ runs, usedBytes, make }: Runner): boolean {
    const { attemptsMax, recycleBytes = make.memoryBytes * NEARLY } = this.#options;
    return runs >= attemptsMax || usedBytes > recycleBytes;
  }

  #end(runner: Runner, reason: KillReason): void {
    this.#unlist(runner);
    runner.kill(reason);
  }

  #unlist(runner: Runner): void {
    this.#idle.get(runner)?.();
    this.#idle.delete(runner);
  }

  #forget(runner: Runner): void {
    this.#unlist(runner);
    this.#all.delete(runner);
  }
}

function isOf({ make, alive }: Runner, { kind, memoryBytes }: RunnerMake): boolean {
  return alive && make.kind === kind && make.memoryBytes === memoryBytes;
}
