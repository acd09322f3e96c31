/** What the built-in kinds of tasks in `src/kinds/`, such as `httpTask`, import from here. */

export { clampPercent, detailOf, percentIn } from "../attempts/progress.ts";
export { asWorkerTrouble } from "../attempts/worker-trouble.ts";
export type { AgentCalls, HttpContextFields, RpcContextFields, TaskContext } from "./context.ts";
export { TASK_OPTIONS } from "./enqueue-options.ts";
export { InvalidInputError, parseWith, requireSchema } from "./input.ts";
export { AGENT_OF, CALLS_AGENT, ONLY_RUNS_PROGRAM, PROGRAM_STOP } from "./internal-members.ts";
export {
  type AgentWait,
  type Directive,
  isDirective,
  isSnooze,
  ownSnooze,
  type Snooze,
  snooze,
} from "./outcome.ts";
export { type PutOffCallsField, putOffCallsIn, putOffCallsOf } from "./put-off-calls.ts";
export {
  BaseTask,
  defineTask,
  type Handler,
  type RegisteredTask,
  type TaskDefinition,
} from "./task.ts";
