import { OnDemand } from "../../base/async/on-demand.ts";

/** Loads the code of manual retries on first use, because most producers make none. */
export const MANUAL_RETRY: OnDemand<typeof import("./manual.ts")> = new OnDemand(
  () => import("./manual.ts"),
);
