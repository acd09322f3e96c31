import { OnDemand } from "../../base/async/on-demand.ts";

/** Loads the code of `app.tasks.why` on first use, because most producers never call it. */
export const WHY: OnDemand<typeof import("./why.ts")> = new OnDemand(() => import("./why.ts"));
