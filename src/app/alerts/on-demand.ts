import { OnDemand } from "../../base/async/on-demand.ts";

/**
 * The module that checks for findings and posts alerts. It is loaded on first use, because only an
 * app with the `alerts` option needs it.
 */
export const ALERT_ROUNDS: OnDemand<typeof import("./rounds.ts")> = new OnDemand(
  () => import("./rounds.ts"),
);
