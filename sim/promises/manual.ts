/**
 * What the manual promises, and which excuses it grants. Each entry has a page below `docs/` and
 * words of that page. `test/system/sim/promises.test.ts` checks that they are still there.
 */

/** The rules by which a journal is judged. The part before the colon names the promise. */
export const RULES = {
  "once: creation": ["reliability.md", "No accepted task is lost"],
  "once: options": ["guides/unique.md", "each call of `delay` creates a task"],
  "once: end": ["reliability.md", "A task's end is recorded exactly once"],
  "once: removal": ["concepts.md", "An ended task is [kept for a while]"],
  "time: delay": ["reliability.md", "No task starts early"],
  "time: backoff": ["guides/failure.md", "// the first pause"],
  "time: sleep": ["reliability.md", "delays, backoff, sleeps"],
  "time: expiry": ["guides/scheduling.md", "A task that has not started within `expiresIn`"],
  "time: timeout": ["guides/failure.md", "At the `soft` timeout, `ctx.signal` aborts"],
  "time: due": ["guides/scheduling.md", "stays in the state `scheduled` until it is due"],
  "attempts: outcome": ["guides/failure.md", "is retried by its policy, or fails"],
  "attempts: step": ["guides/workflows.md", "Each step counts its tries separately"],
  "attempts: lost worker": ["guides/failure.md", "return to their queues within 2 s more"],
  "at most once: start": ["reliability.md", "task begins once"],
  "cancel: task": ["guides/failure.md", "A running handler has the `grace` period to stop"],
  "cancel: signal": ["guides/failure.md", "the task is running, and its signal aborts"],
  "cancel: steps": ["guides/workflows.md", "After a cancel, no further step starts"],
  "cancel: children": ["guides/failure.md", "stops all its steps and runs their undos"],
  "keys: unique": ["guides/unique.md", "no second task until the first has ended"],
  "keys: throttle": ["guides/unique.md", "one task per period"],
  "keys: debounce": ["guides/unique.md", "postpones the task and replaces its input"],
  "limits: running": ["guides/limits.md", "at most three handlers run at once"],
  "limits: unfinished": ["guides/limits.md", "from its first start to its end"],
  "limits: starts": ["guides/limits.md", "at most 100 tasks start in any minute"],
  "limits: slots": ["concepts.md", "Room for one running task"],
  "limits: pause": ["guides/queues.md", "from the moment the call returns"],
  "order: priority": ["guides/queues.md", "Priorities hold across workers"],
  "order: age": ["guides/queues.md", "from 9 down to 0, then by age"],
  "turns: keys": ["guides/limits.md", "Keys take turns"],
  "turns: kinds": ["guides/limits.md", "alternate"],
  "free slot: start": ["guides/queues.md", "Free slots are used promptly"],
  "steps: repeat": ["concepts.md", "Their results are recorded"],
  "steps: undo": ["guides/undo.md", "The successful steps are undone one at a time"],
  "steps: unsure": ["guides/undo.md", "To undo a step even without a result, set `undoIfUnsure`"],
  "signals: once": ["guides/signals.md", "Each signal is delivered once"],
  "signals: arrival": ["guides/signals.md", "A signal that was stored before the timeout counts"],
  "watches: changes": ["reliability.md", "every change arrives once, in order"],
  "watches: end": ["reliability.md", "Watches and `result()` miss nothing"],
  "ticks: task": ["reliability.md", "Each run of a schedule creates one task"],
  "ticks: overlap": ["guides/scheduling.md", "while an earlier run has not ended"],
  "ticks: pause": ["guides/scheduling.md", "Runs that were due during the pause do not run later"],
  "ticks: edit": ["guides/scheduling.md", "changes only the fields that you name"],
} as const;

/** Why a rule may be broken for one task. */
export const EXCUSES = {
  "removed before the retry": ["reliability.md", "An enqueue executes twice"],
  "delayed request": ["reliability.md", "reported as a duplicate still creates a task"],
  "lost response": ["reliability.md", "`created` is wrongly `false`"],
  restore: ["reliability.md", "loses recent tasks and repeats"],
  clocks: ["reliability.md", "timed actions are then early or late by as much"],
  "lost worker": ["guides/limits.md", "is presumed dead, although its handler may still run"],
  "slow store": ["guides/queues.md", "The times assume a store that answers promptly"],
  "unresponsive worker": ["guides/queues.md", "is frozen or dead, that can take 2 s"],
  "several workers": ["guides/queues.md", "The order within a priority is approximate"],
  "retry elsewhere": ["guides/failure.md", "A task's retry prefers another worker"],
  "crashing task": ["guides/failure.md", "starts nothing else for 10 to 160 s"],
  "manual change": ["concepts.md", "you can [retry it manually]"],
  "total timeout": ["guides/failure.md", "whose retry would come after the deadline fails at once"],
  interruption: ["guides/undo.md", "Like a step, it runs again after a crash"],
  zombie: ["guides/failure.md", "The worker frees its slot"],
  "undo in a race": ["guides/undo.md", "it has 10 s to end, like a step"],
  "start margin": ["guides/limits.md", "counts for its period plus a margin"],
  "reserved budget": ["guides/limits.md", "The budget reserves room for it"],
  "cancelled tasks": ["guides/limits.md", "A key can lose one turn"],
  "lost history": ["errors.md", "continues with the task's current state"],
  deploy: ["guides/changing-workflows.md", "until older workflows have ended, or its undo fails"],
} as const;

/** The name of a rule. */
export type Rule = keyof typeof RULES;

/** The name of an excuse. */
export type Excuse = keyof typeof EXCUSES;

/** The name of a promise. */
export type PromiseName = Rule extends `${infer Name}: ${string}` ? Name : never;
