import type { Runtime } from "../base/async/loop.ts";
import type { Store } from "../store/store.ts";
import type { Middleware } from "../task/define/middleware.ts";
import type { ResolvedBeatOptions } from "./beat-options.ts";
import type { Handover } from "./handover.ts";

/** What each background loop of the Beat needs: the store, a clock and randomness. */
export interface BeatDeps extends Runtime {
  readonly store: Store;
  /** Wraps the enqueues of schedules. */
  readonly middleware?: readonly Middleware[];
  /**
   * Returns the progress that the previous leader has stored, which this leadership's loops share
   * and update. Absent if a loop runs on its own.
   */
  readonly handover?: () => Promise<Handover>;
}

/** The context of a leading Beat's loops. */
export interface Leadership extends BeatDeps {
  /** Identifies this period of leadership. */
  readonly leader: string;
  readonly options: ResolvedBeatOptions;
  /** Time since the last outage of the store during this leadership. Default: there was none. */
  readonly sinceOutageMs?: () => number;
}

/** The ids of this process's current leaderships, as far as it knows. */
export const OWN_LEADERS: Set<string> = new Set();
