import { OnDemand } from "../../base/async/on-demand.ts";

/** The indexes behind all lists. Loaded on first use, because most producers list nothing. */
export const ORDERS: OnDemand<typeof import("./orders.ts")> = new OnDemand(
  () => import("./orders.ts"),
);
