/**
 * The keys of the members that etask sets on a task for its own use. A task may be an instance of
 * a user's class, with helpers and fields of any name, so they are symbols. These are registered,
 * so that all copies of etask in a process agree on them.
 *
 * `RegisteredTask` has their types. No class declares them, because the compiler could not name
 * them in the declarations of a user's mixin.
 */

/** Every task has it: the `bindTask` of the copy of etask whose `delay` the task has. */
export const BIND: unique symbol = Symbol.for("etask.task.bind");

/** The stack trace of its definition, to find its module, or a handler that does not stop. */
export const ORIGIN: unique symbol = Symbol.for("etask.task.origin");

/** Set by `declareTask`: it has no handler, so no worker takes it. */
export const IS_DECLARATION: unique symbol = Symbol.for("etask.task.is-declaration");

/** The declaration of the same name from which it was made. */
export const DECLARATION: unique symbol = Symbol.for("etask.task.declaration");

/** Set by `batched`: the size of a batch, and how long it waits for tasks. */
export const BATCH: unique symbol = Symbol.for("etask.task.batch");

/** Set by `rpcTask`: the task begins when an agent accepts its call, and may outlive a worker. */
export const CALLS_AGENT: unique symbol = Symbol.for("etask.task.calls-agent");

/** Returns the name of the agent that an input goes to, if that can be told here. */
export const AGENT_OF: unique symbol = Symbol.for("etask.task.agent-of");

/** Set by `commandTask`: how its program ends after it was told to stop. */
export const PROGRAM_STOP: unique symbol = Symbol.for("etask.task.program-stop");

/** Set by `commandTask`: no handler of the user runs before its program. */
export const ONLY_RUNS_PROGRAM: unique symbol = Symbol.for("etask.task.only-runs-program");

/** Set for a canvas: converts an input to the value that is stored. */
export const WRAP: unique symbol = Symbol.for("etask.task.wrap");

/** Returns a prefix for its `unique`, `throttle` and `debounce` keys, if tasks share its name. */
export const CLAIM_SCOPE: unique symbol = Symbol.for("etask.task.claim-scope");

/** Set for a canvas: the tasks that it is made of. */
export const CANVAS_PARTS: unique symbol = Symbol.for("etask.task.canvas-parts");
