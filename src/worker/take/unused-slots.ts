/**
 * Reports why a worker leaves a slot free while a task waits, for example because the queue is
 * paused. This obstacle is stored in the worker's record, where people can see it.
 *
 * The worker calls {@link UnusedSlots.update} whenever it has taken all it can and no take is under
 * way. An obstacle is reported once it has lasted for a second, and withdrawn after there was none
 * for {@link WITHDRAW_AFTER_MS}. The delays are needed because each change is written to the store,
 * and at a limit that is just reached, obstacles come and go constantly.
 *
 * During the probation of a task that is suspected of crashing workers (`probation.ts`), a
 * worker takes nothing else and does not even follow the shards of others. So that obstacle is
 * reported even if no waiting task is known.
 */
import type { CancelTimer } from "../../base/time/clock.ts";
import { OBSTACLE_CODES, type ObstacleRecord } from "../../task/records/process-records.ts";
import { NO_PERMIT, NO_SPACE, obstacleTo, queueObstacle, type StartObstacle } from "./may-start.ts";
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
  /** The obstacle of the last look, and since when it has been the same. */
  #current: SlotObstacle | undefined;
  #since = 0;
  #reported: string | undefined;

  constructor(deps: UnusedSlotsDeps) {
    this.#deps = deps;
  }

  /** Checks for an obstacle, and reports a change that has lasted long enough. */
  update(): void {
    const { clock } = this.#deps.runtime;
    const found = this.#findObstacle();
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
    // Look again within a second: a new obstacle may appear during the wait for a withdrawal.
    this.#cancelTimer = clock.after(Math.min(leftMs, REPORT_AFTER_MS), () => {
      this.#cancelTimer = undefined;
      this.update();
    });
  }

  end(): void {
    this.#cancelTimer?.();
  }

  /** The first reportable obstacle among the next tasks of all shards and subqueues. */
  #findObstacle(): SlotObstacle | undefined {
    const { slots, probation, batches, followers, options, space } = this.#deps;
    if (slots.free === 0) return undefined;
    const [first = ""] = options.queues;
    if (probation.suspect) return obstacleFrom(queueObstacle(first, this.#deps), first);
    for (const { queue, window } of followers()) {
      const { head } = window;
      const found = head && obstacleTo(head, this.#deps, batches.newTally(slots.free));
      const ofSubqueues = space.allows("begin") ? NO_PERMIT : NO_SPACE;
      const blocked = window.lacksPermit
        ? (queueObstacle(queue, this.#deps) ?? ofSubqueues)
        : undefined;
      const reported = obstacleFrom(found ?? blocked, queue);
      if (reported) return reported;
    }
    return undefined;
  }
}

/** The stored form of an obstacle; `undefined` if it is one of those that are not reported. */
function obstacleFrom(found: StartObstacle | undefined, queue: string): SlotObstacle | undefined {
  if (!found) return undefined;
  const code = OBSTACLE_CODES.find((each) => each === found.code);
  return code && { code, text: found.text(queue) };
}
