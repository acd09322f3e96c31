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
const TOGETHER_MS = 2_000;

/** What an agent provides for calls that end it. */
export interface AgentEndDeps extends Runtime {
  /** Aborts when the agent stops. */
  readonly stopping: AbortSignal;
  /** `undefined` until the agent is registered. */
  readonly restarts: () => Restarts | undefined;
}

/**
 * A call whose method has called `call.endsAgent`, as before a reboot. It stores a *promise* that
 * the call succeeds if the agent is back in time (`restarts.ts`), and waits for the agent to stop.
 */
export class AgentEnd {
  readonly #deps: AgentEndDeps;
  readonly #request: CallRequest;
  readonly #withinMs: number;
  /** When the time is over, by the monotonic clock. */
  #until = 0;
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
    const withinMs = Math.max(0, Math.round(this.#until - clock.monotonic()));
    return { by: clock.now() + withinMs, withinMs };
  }

  /**
   * Records the promise that the call will succeed, however long the store is away.
   *
   * @throws what the store throws when `signal` has aborted: then the agent must not be ended.
   */
  async promise(signal: AbortSignal): Promise<void> {
    const promise = async () => {
      this.#until = this.#deps.clock.monotonic() + this.#withinMs;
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
    // Without the result, the restarted agent still knows that the method was called.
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
   * The method has thrown: returns whether the agent ends nevertheless. If not, the promise is
   * withdrawn.
   */
  async isUnderWay(signal: AbortSignal): Promise<boolean> {
    const { clock, stopping } = this.#deps;
    // A cancel may have interrupted the method after it had triggered the reboot.
    const signals = this.#request.worker ? [stopping] : [stopping, signal];
    await untilOver({ ms: TOGETHER_MS, clock, signals });
    if (stopping.aborted) return true;
    this.#isWithdrawn = true;
    // Must happen before the failure is reported, or the restarted agent might report a success.
    const withdraw = async () => this.#deps.restarts()?.withdraw(this.#request);
    await untilAnswered(withdraw, this.#deps, stopping).catch(() => {});
    return false;
  }
}
