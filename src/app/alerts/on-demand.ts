import { OnDemand } from "../../base/async/on-demand.ts";

/** The rounds of the alerts, which an app needs only if it has that option. */
export const ALERT_ROUNDS: OnDemand<typeof import("./rounds.ts")> = new OnDemand(
  () => import("./rounds.ts"),
);
