import { OnDemand } from "../base/async/on-demand.ts";

/** All that takes and runs tasks. The first worker to start loads it. */
export const LIFE: OnDemand<typeof import("./life.ts")> = new OnDemand(() => import("./life.ts"));
