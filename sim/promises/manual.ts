/**
 * What the manual promises, and which excuses it grants. Each entry has a page below `docs/` and
 * words of that page. `test/system/sim/promises.test.ts` checks that they are still there.
 */

/** The rules by which a journal is judged. The part before the colon names the promise. */
export const RULES = {
  "once: creation": ["reliability.md", "No accepted task is lost"],
  "once: options": ["guides/unique.md", "Each call of `delay` normally creates a task"],
  "once: end": ["reliability.md", "A task's end is recorded exactly once"],
  "once: removal": ["concepts.md", "An ended task is [kept for a while]"],
  "time: delay": ["reliability.md", "No task starts early"],
  "time: backoff": ["guides/failure.md", "| `delay` | the first pause |"],
  "time: sleep": ["reliability.md", "delays, backoff, sleeps"],
  "time: expiry": ["guides/scheduling.md", "A task that has not started within `expiresIn`"],
  "time: timeout": ["guides/timeouts.md", "After 30 s, `ctx.signal` aborts"],
  "time: due": ["guides/scheduling.md", "waits in the state `scheduled` until it is due"],
  "attempts: outcome": ["guides/failure.md", "After the last attempt, the task is `failed`"],
  "attempts: step": ["edge-cases/workflows.md", "Each step counts its attempts separately"],
  "attempts: lost worker": ["guides/failure.md", "return to their queues within 2 s more"],
  "at most once: start": ["reliability.md", "task begins once"],
  "cancel: task": ["guides/timeouts.md", "is still running after that time, the task is cancelled"],
  "cancel: signal": ["guides/timeouts.md", "the task is running, and its signal aborts"],
  "cancel: steps": ["guides/workflows.md", "stops a workflow: no further step starts"],
  "cancel: children": ["guides/timeouts.md", "stops all its steps and runs their undos"],
  "keys: unique": ["guides/unique.md", "is waiting or running, another call creates nothing"],
  "keys: throttle": ["guides/unique.md", "For the next hour, all calls with that key join it"],
  "keys: debounce": [
    "guides/unique.md",
    "no call has come for 5 seconds, and gets the input of the last call",
  ],
  "limits: running": ["guides/limits.md", "[at most three tasks at once]"],
  "limits: unfinished": ["guides/limits.md", "from its first start to its end"],
  "limits: starts": ["guides/limits.md", "At most 100 of these tasks start in any minute"],
  "limits: slots": ["concepts.md", "Room for one running task"],
  "limits: pause": ["guides/queues.md", "from the moment the call returns"],
  "order: priority": ["guides/queues.md", "Priorities hold across workers"],
  "order: age": ["guides/queues.md", "from 9 down to 0, and then by age"],
  "turns: keys": [
    "edge-cases/tasks.md",
    "Keys take turns under `ready`, `running`, `unfinished` and `starts`",
  ],
  "turns: kinds": ["edge-cases/tasks.md", "The two kinds alternate on each worker"],
  "free slot: start": ["guides/queues.md", "Free slots are used promptly"],
  "steps: repeat": ["concepts.md", "Their results are recorded"],
  "steps: undo": ["guides/undo.md", "The successful steps are undone one at a time"],
  "steps: unsure": ["guides/undo.md", "To undo a step even without a result, set `undoIfUnsure`"],
  "signals: once": ["edge-cases/workflows.md", "Each signal is delivered once"],
  "signals: arrival": [
    "edge-cases/workflows.md",
    "The signal counts, even if a worker sees it only after the timeout",
  ],
  "signals: date": ["guides/workflows.md", "A date comes before everything that happens after it"],
  "watches: changes": ["reliability.md", "every change arrives once, in order"],
  "watches: end": ["reliability.md", "Watches and `result()` miss nothing"],
  "ticks: task": ["reliability.md", "Each run of a schedule creates one task"],
  "ticks: overlap": ["guides/scheduling.md", "**skips** a run while an earlier one has not ended"],
  "ticks: pause": ["guides/scheduling.md", "runs that are due meanwhile do not run later"],
  "ticks: edit": ["edge-cases/tasks.md", "`edit` keeps each field that you leave out"],
} as const;

/** Why a rule may be broken for one task. */
export const EXCUSES = {
  "removed before the retry": ["reliability.md", "An enqueue executes twice"],
  "delayed request": ["reliability.md", "reported as a duplicate still creates a task"],
  "lost response": ["reliability.md", "`created` is wrongly `false`"],
  restore: ["reliability.md", "loses recent tasks and repeats"],
  clocks: ["reliability.md", "timed actions are then early or late by as much"],
  "lost worker": ["edge-cases/tasks.md", "is presumed dead, although its handler may still run"],
  "slow store": ["edge-cases/tasks.md", "and in the guide assume a store that answers promptly"],
  "unresponsive worker": ["edge-cases/tasks.md", "is frozen or dead. | A task can wait 2 s"],
  "several workers": ["guides/queues.md", "The order within a priority is approximate"],
  "retry elsewhere": ["edge-cases/tasks.md", "The retry prefers another worker"],
  "crashing task": ["edge-cases/tasks.md", "starts nothing else for 10 to 160 s"],
  "manual change": ["concepts.md", "you can [retry it manually]"],
  "total timeout": ["guides/timeouts.md", "after the deadline, the task fails at once"],
  interruption: ["guides/undo.md", "Like a step, it runs again after a crash"],
  zombie: ["guides/timeouts.md", "discards a zombie's result, frees its slot"],
  "undo in a race": ["edge-cases/workflows.md", "That undo has 10 s to end, like a step"],
  "start margin": ["edge-cases/tasks.md", "counts for its period plus a margin"],
  "reserved budget": ["guides/limits.md", "The budget saves up room for it"],
  "cancelled tasks": ["edge-cases/tasks.md", "are cancelled. | That key can lose one turn"],
  "lost history": ["errors.md", "continues with the task's current state"],
  deploy: [
    "guides/changing-workflows.md",
    "until the older workflows have ended, or its undo fails",
  ],
} as const;

/** The name of a rule. */
export type Rule = keyof typeof RULES;

/** The name of an excuse. */
export type Excuse = keyof typeof EXCUSES;

/** The name of a promise. */
export type PromiseName = Rule extends `${infer Name}: ${string}` ? Name : never;
