/**
 * Publishes in an agent's key that it has capacity for calls, once it had to refuse some.
 *
 * A refused task waits for the key to change. So after a refusal the key is updated: immediately,
 * unless it already says that there is no capacity; again when there is capacity; and then as long
 * as there are waiting tasks that could start. While the key says that the agent is full, it must
 * not change, or tasks that are about to wait for that would come back, be refused, and so on. If
 * nobody waits for the agent, only changes of the host's headroom for idle work are published. If
 * the process dies, its key goes, which counts as a change as well.
 */

import { type Runtime, runLoop } from "../../base/async/loop.ts";
import { Wakeup } from "../../base/async/wakeup.ts";
import { untilOver } from "../../base/async/within.ts";
import type { HeadroomRecord } from "../../task/read/live-agents.ts";

/** Minimum interval, because many calls may end one after the other. */
const PAUSE_MS = 100;

/** The agent's current capacity. */
export interface AgentSlots {
  readonly free: number;
  readonly callsMax: number;
  /** For idle calls. */
  readonly room: HeadroomRecord;
}

/** The agent as its reporter sees it. */
export interface ReportingAgent {
  readonly slots: AgentSlots;
  /** Updates the agent's key. */
  report(what: Pick<AgentSlots, "free" | "room">): Promise<void>;
  /** Which tasks wait for the agent; `"idle"` if there are only idle ones. */
  waits(): Promise<"ordinary" | "idle" | undefined>;
}

/** Decides when to update the agent's key. */
export class CapacityReporter {
  readonly #wakeup = new Wakeup();
  #mustReport = false;
  /** Whether tasks are waiting, as far as is known; some may have waited before the agent came. */
  #isAwaited = true;
  /** The kinds of calls for which there is no capacity according to the key. */
  #full = "";

  /** Makes the key change soon, whatever it says: a call was refused, or the host has changed. */
  notify(): void {
    this.#mustReport = true;
    this.#wakeup.wake();
  }

  /** The agent has a new key, which says that there is capacity for everything or for nothing. */
  renewed(free = 1): void {
    this.#full = free === 0 ? "all" : "";
    this.#isAwaited = true;
  }

  /** A call has ended. */
  freed(): void {
    if (this.#isAwaited) this.#wakeup.wake();
  }

  /** Updates the key until `signal` aborts. Never rejects. */
  run(agent: ReportingAgent, runtime: Runtime, signal: AbortSignal): Promise<void> {
    return runLoop("agent's room", runtime, signal, async () => {
      while (!signal.aborted) {
        await this.#wakeup.wait(signal);
        if (signal.aborted) return;
        const { free, callsMax } = agent.slots;
        // Idle work can wait a little longer than urgent calls.
        const isSlow = free < callsMax / 2 || this.#full === "idle";
        // A call that was refused beside a free slot would come back at once, and in vain.
        if (free > 0 && (isSlow || (this.#mustReport && this.#full === ""))) {
          await untilOver({ ms: PAUSE_MS, clock: runtime.clock, signals: [signal] });
        }
        try {
          await this.#check(agent);
        } catch (error) {
          this.renewed();
          this.notify();
          throw error;
        }
      }
    });
  }

  async #check({ slots, report, waits }: ReportingAgent): Promise<void> {
    const mustReport = this.#mustReport;
    this.#mustReport = false;
    // A call that ends during this check needs another one.
    this.#isAwaited = true;
    const waiting = await waits();
    const { free, room } = slots;
    const full = free === 0 ? "all" : !room.idle ? "idle" : "";
    const canRun = full === "" ? waiting !== undefined : full === "idle" && waiting === "ordinary";
    const hasChanged = full !== this.#full && (mustReport || this.#full !== "");
    if (hasChanged || canRun || (mustReport && full === "")) {
      this.#full = full;
      await report({ free, room });
    }
    this.#isAwaited = waiting !== undefined || this.#full !== "";
  }
}
