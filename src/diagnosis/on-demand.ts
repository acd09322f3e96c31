import { OnDemand } from "../base/async/on-demand.ts";

/** The diagnosis, which an app needs only for its Beat and its alerts. */
export const DIAGNOSIS: OnDemand<typeof import("./diagnose.ts")> = new OnDemand(
  () => import("./diagnose.ts"),
);
