/**
 * Reports why a worker leaves a slot free while a task waits, once that has lasted for a second.
 *
 * It checks whenever the worker has taken all it can and no take is under way. An obstacle is
 * reported once, and withdrawn after there was none for {@link WITHDRAW_AFTER_MS}: at a limit that
 * is just reached, obstacles come and go constantly, and each change is written to the store.
 *
 * While it runs a suspect (`probation.ts`), a worker does not even follow the shards of others. So
 * this obstacle is reported even if no waiting task is known.
 */
import type { CancelTimer } from "../../base/time/clock.ts";
import { OBSTACLE_CODES, type ObstacleRecord } from "../../task/records/member-records.ts";
import { NO_PERMIT, obstacleIn, obstacleTo, type StartObstacle } from "./may-start.ts";
import type { PickerDeps } from "./picker.ts";

const REPORT_AFTER_MS = 1_000;
const WITHDRAW_AFTER_MS = 5_000;

/** Dependencies of {@link UnusedSlots}. */
export interface UnusedSlotsDeps extends PickerDeps {
  /** Called when the obstacle has changed; `undefined`: there is none any more. */
  obstacle(reported: ObstacleRecord | undefined): void;
}

type SlotObstacle = Omit<ObstacleRecord, "at">;

/** Looks for free slots beside waiting tasks. */
export class UnusedSlots {
  readonly #deps: UnusedSlotsDeps;
  #cancelTimer: CancelTimer | undefined;
  #current: SlotObstacle | undefined;
  #since = 0;
  /** Text of the last report. */
  #reported: string | undefined;

  constructor(deps: UnusedSlotsDeps) {
    this.#deps = deps;
  }

  look(): void {
    const { clock } = this.#deps.runtime;
    const found = this.#check();
    if (found?.text !== this.#current?.text) {
      this.#current = found;
      this.#since = clock.monotonic();
    }
    if (found?.text === this.#reported || this.#cancelTimer) return;
    const lastedMs = clock.monotonic() - this.#since;
    const leftMs = (found ? REPORT_AFTER_MS : WITHDRAW_AFTER_MS) - lastedMs;
    if (leftMs <= 0) {
      this.#reported = found?.text;
      this.#deps.obstacle(found && { ...found, at: clock.now() - Math.round(lastedMs) });
      return;
    }
    // A new obstacle may appear while the old one is about to be withdrawn.
    this.#cancelTimer = clock.after(Math.min(leftMs, REPORT_AFTER_MS), () => {
      this.#cancelTimer = undefined;
      this.look();
    });
  }

  end(): void {
    this.#cancelTimer?.();
  }

  #check(): SlotObstacle | undefined {
    const { slots, probation, batches, followers, options } = this.#deps;
    if (slots.free === 0) return undefined;
    const [first = ""] = options.queues;
    if (probation.suspect) return obstacleFrom(obstacleIn(first, this.#deps), first);
    for (const { queue, window } of followers()) {
      const { head } = window;
      const found = head && obstacleTo(head, this.#deps, batches.fit(slots.free));
      const blocked = window.lacksPermit ? (obstacleIn(queue, this.#deps) ?? NO_PERMIT) : undefined;
      const reported = obstacleFrom(found ?? blocked, queue);
      if (reported) return reported;
    }
    return undefined;
  }
}

function obstacleFrom(found: StartObstacle | undefined, queue: string): SlotObstacle | undefined {
  if (!found) return undefined;
  const code = OBSTACLE_CODES.find((each) => each === found.code);
  return code && { code, text: found.text(queue) };
}
