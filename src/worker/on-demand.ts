import { OnDemand } from "../base/async/on-demand.ts";

/**
 * The module with all the code that takes and runs tasks (`life.ts`). It is loaded when the first
 * worker starts, so that a program which only enqueues does not pay for it.
 */
export const LIFE: OnDemand<typeof import("./life.ts")> = new OnDemand(() => import("./life.ts"));
