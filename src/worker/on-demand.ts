import { OnDemand } from "../base/async/on-demand.ts";

/**
 * The module with all the code that takes and runs tasks (`life.ts`). It is loaded when the first
 * worker starts, so that a program which only enqueues does not pay for it.
 */
export const LIFE: OnDemand<typeof import("./life.ts")> = new OnDemand(() => import("./life.ts"));

/** The code behind `worker.runUntilEmpty()`, which most workers never need. */
export const UNTIL_EMPTY: OnDemand<typeof import("./until-empty/until-empty.ts")> = new OnDemand(
  () => import("./until-empty/until-empty.ts"),
);
