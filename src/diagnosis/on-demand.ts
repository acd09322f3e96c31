import { OnDemand } from "../base/async/on-demand.ts";

/** The diagnosis, which an app needs only for its Beat. */
export const DIAGNOSIS: OnDemand<typeof import("./periodic.ts")> = new OnDemand(
  () => import("./periodic.ts"),
);
