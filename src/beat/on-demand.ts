import { OnDemand } from "../base/async/on-demand.ts";

/** The loops of the leader. The first Beat to start loads them. */
export const LEADER: OnDemand<typeof import("./leader.ts")> = new OnDemand(
  () => import("./leader.ts"),
);
