/**
 * Publishes in an agent's key that it has room for calls, once it had to refuse some.
 *
 * A refused task waits for the key to change. So after a refusal the key is updated: immediately,
 * unless it already says that there is no room; again when there is room; and then as long as there
 * are waiting tasks that could start. While the key says "no room" it must not change, or tasks
 * that are about to wait for that would come back, be refused, and so on. If nobody waits for the
 * agent, only changes of the host's room for idle work are published. If the process dies, its key
 * goes, which counts as a change as well.
 */

import { type LoopWorld, runLoop } from "../../base/loop.ts";
import { Wakeup } from "../../base/wakeup.ts";
import { untilOver } from "../../base/within.ts";
import type { RoomRecord } from "../../task/read/live-agents.ts";

/** Minimum interval, because many calls may end one after the other. */
const PAUSE_MS = 100;

/** The agent's current room. */
export interface Places {
  readonly free: number;
  readonly callsMax: number;
  /** For idle calls. */
  readonly room: RoomRecord;
}

/** The agent as its teller sees it. */
export interface TellingAgent {
  readonly places: Places;
  /** Updates the agent's key. */
  say(what: Pick<Places, "free" | "room">): Promise<void>;
  /** Which tasks wait for the agent; `"idle"` if there are only idle ones. */
  waits(): Promise<"ordinary" | "idle" | undefined>;
}

/** Decides when to update the agent's key. */
export class RoomTeller {
  readonly #wakeup = new Wakeup();
  #mustSay = false;
  /** Whether tasks are waiting, as far as is known; some may have waited before the agent came. */
  #isAwaited = true;
  /** The kinds of calls for which there is no room according to the key. */
  #full = "";

  /** Makes the key change soon, whatever it says: a call was refused, or the host has changed. */
  tell(): void {
    this.#mustSay = true;
    this.#wakeup.ring();
  }

  /** The agent has a new key, which says that there is room for everything or for nothing. */
  renewed(free = 1): void {
    this.#full = free === 0 ? "all" : "";
    this.#isAwaited = true;
  }

  /** A call has ended. */
  freed(): void {
    if (this.#isAwaited) this.#wakeup.ring();
  }

  /** Updates the key until `signal` aborts. Never rejects. */
  run(agent: TellingAgent, world: LoopWorld, signal: AbortSignal): Promise<void> {
    return runLoop("agent's room", world, signal, async () => {
      while (!signal.aborted) {
        await this.#wakeup.wait(signal);
        if (signal.aborted) return;
        const { free, callsMax } = agent.places;
        // Idle work can wait a little longer than urgent calls.
        const isSlow = free < callsMax / 2 || this.#full === "idle";
        // A call that was refused beside a free place would come back at once, and in vain.
        if (free > 0 && (isSlow || (this.#mustSay && this.#full === ""))) {
          await untilOver({ ms: PAUSE_MS, clock: world.clock, signals: [signal] });
        }
        try {
          await this.#check(agent);
        } catch (error) {
          this.renewed();
          this.tell();
          throw error;
        }
      }
    });
  }

  async #check({ places, say, waits }: TellingAgent): Promise<void> {
    const mustSay = this.#mustSay;
    this.#mustSay = false;
    // A call that ends during this check needs another one.
    this.#isAwaited = true;
    const waiting = await waits();
    const { free, room } = places;
    const full = free === 0 ? "all" : !room.idle ? "idle" : "";
    const goesOn = full === "" ? waiting !== undefined : full === "idle" && waiting === "ordinary";
    const hasChanged = full !== this.#full && (mustSay || this.#full !== "");
    if (hasChanged || goesOn || (mustSay && full === "")) {
      this.#full = full;
      await say({ free, room });
    }
    this.#isAwaited = waiting !== undefined || this.#full !== "";
  }
}
