import { OnDemand } from "../../base/async/on-demand.ts";

/** The explanations of `why`, which a producer rarely asks for. */
export const WHY: OnDemand<typeof import("./why.ts")> = new OnDemand(() => import("./why.ts"));
