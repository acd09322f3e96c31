import { LEVELS } from "../apart.ts";
import type { Knowledge } from "./member-records.ts";
import { LAYOUT_MAX } from "./meta.ts";

/**
 * What workers and Beats of this version publish about themselves. `etask store upgrade` reads
 * `layout`. compat(live, 0.5): without `steps` and `knows`, 0.5.0 would take this process for one
 * that cannot handle the tasks of `apart.ts`.
 */
export const KNOWLEDGE: Knowledge = { steps: true, knows: LEVELS.length - 1, layout: LAYOUT_MAX };
