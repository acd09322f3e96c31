/**
 * Handles a call whose method is going to end the agent itself, for example by rebooting the node.
 *
 * Such a method cannot report its result afterwards. So it first awaits `call.endsAgent()`, which
 * writes a *promise* to the store: a record (not a JavaScript promise) that the call counts as
 * successful if the agent is back before a deadline. The method then triggers the reboot and
 * returns, its result is added to the promise, and the call stays open until the agent stops. The
 * restarted agent finds the promise and answers the call without running the method again.
 *
 * `request.worker` is set if the call is *recorded*, which means that the agent has noted in the
 * store that it accepted the call.
 */
import type { Runtime } from "../../base/async/loop.ts";
import { untilOver } from "../../base/async/within.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { type Duration, durationMs } from "../../base/time/duration.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import type { CallRequest } from "./protocol.ts";
import type { Restarts } from "./restarts.ts";
import { AgentNotBackError } from "./rpc-errors.ts";

const WITHIN_MS_MAX = 86_400_000;
/** A reboot may kill the command that triggered it this long before the agent stops. */
const REBOOT_NOTICE_MS = 2_000;

/** What an agent provides for calls that end it. */
export interface AgentEndDeps extends Runtime {
  /** Aborts when the agent stops. */
  readonly stopping: AbortSignal;
  /** Reads and writes the agent's promises; `undefined` until the agent is registered. */
  readonly restarts: () => Restarts | undefined;
}

/** The promise of one call whose method has called `call.endsAgent`. */
export class AgentEnd {
  readonly #deps: AgentEndDeps;
  readonly #request: CallRequest;
  readonly #withinMs: number;
  /** By when the agent must be back, on the monotonic clock. */
  #deadline = 0;
  #result: unknown;
  #isWithdrawn = false;

  /**
   * @throws InvalidOptionsError for an invalid time, or for a call that may go to another agent
   *   next.
   */
  constructor(deps: AgentEndDeps, request: CallRequest, within: Duration) {
    this.#withinMs = durationMs("endsAgent.within", within, 1_000, WITHIN_MS_MAX);
    if (request.keep !== true) {
      throw new InvalidOptionsError(
        "call.endsAgent is not possible, because the task's next attempt could go to another " +
          "node: the task chose this one by labels, and the call is not recorded. Upgrade all " +
          "workers and check the agent's role in the store (etask doctor), or name the agent.",
      );
    }
    this.#deps = deps;
    this.#request = request;
  }

  get #timeLeft(): { by: number; withinMs: number } {
    const { clock } = this.#deps;
    const withinMs = Math.max(0, Math.round(this.#deadline - clock.monotonic()));
    return { by: clock.now() + withinMs, withinMs };
  }

  /**
   * Writes the promise, and retries for as long as the store is unavailable.
   *
   * @throws what the store throws when `signal` has aborted: then the agent must not be ended.
   */
  async promise(signal: AbortSignal): Promise<void> {
    const promise = async () => {
      this.#deadline = this.#deps.clock.monotonic() + this.#withinMs;
      await this.#deps.restarts()?.promise(this.#request, this.#timeLeft);
    };
    await untilAnswered(promise, this.#deps, signal);
  }

  /**
   * Records the promise again, because the store may have lost it.
   *
   * @throws like {@link Restarts.promise}.
   */
  async renew(): Promise<void> {
    const restarts = this.#deps.restarts();
    if (this.#isWithdrawn || !restarts || (await restarts.has(this.#request))) return;
    await restarts.promise(this.#request, this.#timeLeft);
    if (this.#result === undefined) return;
    await restarts.promise(this.#request, this.#timeLeft, this.#result);
  }

  /**
   * The method has returned: waits until the agent stops.
   *
   * @throws AgentNotBackError when that takes too long; the reason of `signal` if the call was
   *   told to stop.
   */
  async follow(result: unknown, signal: AbortSignal): Promise<void> {
    const { clock, stopping } = this.#deps;
    this.#result = result;
    // If this write fails, only the result is lost: the promise itself is stored already.
    const keep = async () => this.#deps.restarts()?.promise(this.#request, this.#timeLeft, result);
    if (result !== undefined) await untilAnswered(keep, this.#deps, stopping).catch(() => {});
    // A cancel does not undo a reboot, so a recorded call keeps its permits.
    const signals = this.#request.worker ? [stopping] : [stopping, signal];
    await untilOver({ ms: this.#withinMs, clock, signals });
    if (stopping.aborted) return;
    signal.throwIfAborted();
    throw new AgentNotBackError(
      `The method called call.endsAgent, but the agent is still running after ${this.#withinMs} ` +
        "ms.",
    );
  }

  /**
   * Call this when the method has thrown. The reboot itself may have caused the error, so this
   * waits briefly and returns true if the agent begins to stop. Otherwise it withdraws the promise
   * and returns false.
   */
  async isUnderWay(signal: AbortSignal): Promise<boolean> {
    const { clock, stopping } = this.#deps;
    // A cancel may have interrupted the method after it had triggered the reboot.
    const signals = this.#request.worker ? [stopping] : [stopping, signal];
    await untilOver({ ms: REBOOT_NOTICE_MS, clock, signals });
    if (stopping.aborted) return true;
    this.#isWithdrawn = true;
    // Must happen before the failure is reported, or the restarted agent might report a success.
    const withdraw = async () => this.#deps.restarts()?.withdraw(this.#request);
    await untilAnswered(withdraw, this.#deps, stopping).catch(() => {});
    return false;
  }
}
