import { OnDemand } from "../base/async/on-demand.ts";

/** Loads the health checks on first use, so that an app that runs no Beat need not load them. */
export const DIAGNOSIS: OnDemand<typeof import("./periodic.ts")> = new OnDemand(
  () => import("./periodic.ts"),
);
