/**
 * Tells waiting tasks that an agent has capacity again, by updating the agent's key in the store.
 *
 * A task whose call was refused waits for that key to change. So the key is written after a
 * refusal, when capacity returns, and after each further call as long as tasks wait that could
 * start. While it shows that the agent is full it must not change, or those tasks would come back
 * in vain. Idle tasks stay away while it shows no headroom, so the reasons for that are kept
 * current.
 */

import { type Runtime, runLoop } from "../../base/async/loop.ts";
import { Wakeup } from "../../base/async/wakeup.ts";
import { untilOver } from "../../base/async/within.ts";
import { type HeadroomRecord, isIdleOrder } from "../../task/read/live-agents.ts";

/** Minimum interval, because many calls may end one after the other. */
const PAUSE_MS = 100;

/** The agent's current capacity. */
export interface AgentSlots {
  readonly free: number;
  readonly callsMax: number;
  /** The spare capacity of the host, which idle tasks need besides a slot. */
  readonly room: HeadroomRecord;
}

/** The agent as its reporter sees it. */
export interface ReportingAgent {
  readonly slots: AgentSlots;
  report(changes: Pick<AgentSlots, "free" | "room">): Promise<unknown>;
  /** The sort key of the first task that waits for the agent. Idle tasks sort last. */
  firstWaiting(): Promise<string | undefined>;
}

/** For which calls an agent has no capacity. */
type FullFor = "none" | "idle tasks" | "all";

/** Decides when to update the agent's key. */
export class CapacityReporter {
  readonly #wakeup = new Wakeup();
  #wasNotified = false;
  /** True at first, since tasks may have been waiting before the agent started. */
  #mayHaveWaiters = true;
  /** What the key shows. */
  #published: FullFor = "none";
  #publishedReasons: readonly string[] = [];

  /** Call this when a call was refused, or the host's spare capacity has changed. */
  notify(): void {
    this.#wasNotified = true;
    this.#wakeup.wake();
  }

  /** Call this after the agent has registered a new key that shows `free` slots. */
  noteNewKey(free: number): void {
    this.#published = free === 0 ? "all" : "none";
    this.#mayHaveWaiters = true;
    this.#wakeup.wake();
  }

  noteFreeSlot(): void {
    if (this.#mayHaveWaiters) this.#wakeup.wake();
  }

  run(agent: ReportingAgent, runtime: Runtime, signal: AbortSignal): Promise<void> {
    return runLoop("agent's room", runtime, signal, async () => {
      while (!signal.aborted) {
        await this.#wakeup.wait(signal);
        if (signal.aborted) return;
        if (this.#mustPause(agent.slots)) {
          await untilOver({ ms: PAUSE_MS, clock: runtime.clock, signals: [signal] });
        }
        try {
          await this.#reportIfNeeded(agent);
        } catch (error) {
          // It is unknown what the key shows, so the restarted loop writes it in any case.
          this.#published = "none";
          this.#mayHaveWaiters = true;
          this.notify();
          throw error;
        }
      }
    });
  }

  #mustPause({ free, callsMax }: AgentSlots): boolean {
    if (free === 0) return false;
    // Further calls may end meanwhile, and then share the write.
    const isBusy = free < callsMax / 2 || this.#published === "idle tasks";
    // A call that was refused despite a free slot would come back at once, in vain.
    const refusedDespiteSlot = this.#wasNotified && this.#published === "none";
    return isBusy || refusedDespiteSlot;
  }

  async #reportIfNeeded({ slots, report, firstWaiting }: ReportingAgent): Promise<void> {
    const wasNotified = this.#wasNotified;
    this.#wasNotified = false;
    // A call that ends during this check needs another one.
    this.#mayHaveWaiters = true;
    const first = await firstWaiting();
    const { free, room } = slots;
    const fullFor = free === 0 ? "all" : room.idle ? "none" : "idle tasks";
    // Waiting tasks rely on the key after a refusal, and while it shows a lack of capacity.
    const mustBeCurrent = wasNotified || this.#published !== "none";
    const hasOtherReasons = fullFor === "idle tasks" && this.#areNew(room.why, wasNotified);
    const isNews = fullFor === "none" || fullFor !== this.#published || hasOtherReasons;
    if ((mustBeCurrent && isNews) || (first !== undefined && canStart(first, fullFor))) {
      this.#published = fullFor;
      this.#publishedReasons = room.why;
      await report({ free, room });
    }
    this.#mayHaveWaiters = first !== undefined || this.#published !== "none";
  }

  /** Measured values change all the time, so without a notice only a reason's end is news. */
  #areNew(reasons: readonly string[], wasNotified: boolean): boolean {
    const published = this.#publishedReasons;
    return wasNotified ? reasons.join() !== published.join() : reasons.length < published.length;
  }
}

function canStart(order: string, fullFor: FullFor): boolean {
  return fullFor === "none" || (fullFor === "idle tasks" && !isIdleOrder(order));
}
