import type { Runtime } from "../base/async/loop.ts";
import type { Store } from "../store/store.ts";
import type { Middleware } from "../task/define/middleware.ts";
import type { ResolvedBeatOptions } from "./beat-options.ts";
import type { Handover } from "./handover.ts";

/** The store to look after, and what its loops need. */
export interface BeatDeps extends Runtime {
  readonly store: Store;
  /** Wraps the enqueues of schedules. */
  readonly middleware?: readonly Middleware[];
  /** Shared by the loops of one leadership. */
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
