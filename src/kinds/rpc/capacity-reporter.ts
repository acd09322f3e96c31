/**
 * Tells waiting tasks that an agent has capacity again, by updating the agent's key in the store.
 *
 * A task whose call was refused waits for that key to change. So after a refusal the key is written
 * soon, unless it already shows that the agent is full. It is written again when capacity returns,
 * and after each further call as long as tasks are waiting that could start. While the key shows
 * that the agent is full it must not change, or the waiting tasks would come back only to be
 * refused again.
 *
 * Capacity has two parts: free slots, and headroom (`room`), which is the spare host capacity that
 * idle tasks need. If no task waits, only changes of the headroom are published. If the process
 * dies, its key is deleted, which also counts as a change.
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
  /**
   * Whether tasks may be waiting. True at first, since they may have waited before the agent came.
   */
  #mayHaveWaiters = true;
  /** For which calls the key shows no capacity: `"all"`, `"idle"`, or `""` for none. */
  #publishedFull = "";

  /** Makes the key change soon, whatever it says: a call was refused, or the host has changed. */
  notify(): void {
    this.#mustReport = true;
    this.#wakeup.wake();
  }

  /** Call this after the agent has registered a new key that shows `free` slots. */
  renewed(free = 1): void {
    this.#publishedFull = free === 0 ? "all" : "";
    this.#mayHaveWaiters = true;
  }

  /** A call has ended. */
  freed(): void {
    if (this.#mayHaveWaiters) this.#wakeup.wake();
  }

  /** Updates the key until `signal` aborts. Never rejects. */
  run(agent: ReportingAgent, runtime: Runtime, signal: AbortSignal): Promise<void> {
    return runLoop("agent's room", runtime, signal, async () => {
      while (!signal.aborted) {
        await this.#wakeup.wait(signal);
        if (signal.aborted) return;
        const { free, callsMax } = agent.slots;
        // The update is delayed if the agent is more than half full, or only idle tasks lack
        // capacity.
        const isSlow = free < callsMax / 2 || this.#publishedFull === "idle";
        // It is also delayed after a refusal despite a free slot: the call would return at once, in
        // vain.
        if (free > 0 && (isSlow || (this.#mustReport && this.#publishedFull === ""))) {
          await untilOver({ ms: PAUSE_MS, clock: runtime.clock, signals: [signal] });
        }
        try {
          await this.#reportIfNeeded(agent);
        } catch (error) {
          this.renewed();
          this.notify();
          throw error;
        }
      }
    });
  }

  async #reportIfNeeded({ slots, report, waits }: ReportingAgent): Promise<void> {
    const mustReport = this.#mustReport;
    this.#mustReport = false;
    // A call that ends during this check needs another one.
    this.#mayHaveWaiters = true;
    const waiting = await waits();
    const { free, room } = slots;
    const full = free === 0 ? "all" : !room.idle ? "idle" : "";
    const canRun = full === "" ? waiting !== undefined : full === "idle" && waiting === "ordinary";
    const hasChanged = full !== this.#publishedFull && (mustReport || this.#publishedFull !== "");
    if (hasChanged || canRun || (mustReport && full === "")) {
      this.#publishedFull = full;
      await report({ free, room });
    }
    this.#mayHaveWaiters = waiting !== undefined || this.#publishedFull !== "";
  }
}
