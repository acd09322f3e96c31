/**
 * The API for the kinds of tasks that come with etask (`src/kinds/`): what every user of etask has,
 * and etask's own checks of options, schemas and reports.
 */

export { clampPercent, detailOf, percentIn } from "../attempts/progress.ts";
export { asWorkerTrouble } from "../attempts/worker-trouble.ts";
export type { AgentCalls, AttemptFacts, MayBeKeyed, TaskContext } from "./context.ts";
export { TASK_OPTIONS } from "./enqueue-options.ts";
export { InvalidInputError, parseWith, requireSchema } from "./input.ts";
export { type AgentWait, isDirective, isSnooze, type Snooze, snooze } from "./outcome.ts";
export { type BaseTask, defineTask, type Handler, type TaskDefinition } from "./task.ts";
