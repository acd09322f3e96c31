/**
 * All advice in words about tasks and workflows; see `next-step.ts`. Each entry has a case in
 * `test/features/advice/task-steps.test.ts` that carries it out.
 */
import { GUARD_TEXT, renameText, rollbackText } from "../../task/steps/divergence-text.ts";
import { HOOK_RUNS_AGAIN } from "../retry/cautions.ts";
import { type NextStep, nextStep } from "./next-step.ts";

const CHECK_EACH = ". Check each of these:";
const RETRY_OR_RESOLVE = "Retry only if it had no effect; otherwise resolve it";

/** A guard sends every workflow without its mark down the old path, as a rollback does. */
function newPathCaution(isStrict: boolean): string {
  return `${rollbackText(isStrict)}, and so would a guard with ctx.since until those have ended`;
}

/** The next steps for the reasons of `why`, and for the findings about tasks. */
export const TASK_STEPS = {
  // A workflow is paused.
  renameStep: (step: string, isStrict: boolean): NextStep =>
    nextStep(renameText(step), { caution: newPathCaution(isStrict) }),
  guardChange: (isStrict: boolean): NextStep =>
    nextStep(GUARD_TEXT, { caution: newPathCaution(isStrict) }),
  /** For a divergence of which nothing more is recorded. */
  fitHistory: (isStrict: boolean): NextStep =>
    nextStep("Deploy a fix, with formerly if a step was renamed, or else with ctx.since", {
      caution: newPathCaution(isStrict),
    }),
  keepOldStep: (isStrict: boolean): NextStep =>
    nextStep("Deploy code that keeps the old step for older workflows with ctx.since", {
      caution: newPathCaution(isStrict),
    }),
  restorePath: (): NextStep => nextStep("Start a worker whose code has that path"),
  fixReplay: (): NextStep =>
    nextStep("Deploy a fix for that error", {
      caution: "A rollback can pause, or repeat steps of, the workflows that have taken a new path",
    }),

  // A task lacks its encryption key.
  giveKey: (): NextStep =>
    nextStep("Give that worker the key, and they resume within 30 seconds", {
      connector: ". To see one, run:",
    }),
  restoreKey: (): NextStep =>
    nextStep("Restore the key, or cancel the task if the key is gone for good", {
      connector: ". For details, run:",
      caution: "A restart of the worker would lose the task's result",
    }),

  // A task waits.
  awaitRetries: (): NextStep =>
    nextStep("Fix the cause, and the retries succeed", { connector: ". For the stack, run:" }),
  retryStepNow: (): NextStep => nextStep("Once the cause is fixed, a retry tries it now"),
  raiseBudget: (): NextStep => nextStep("Raise the budget, or cancel the task"),
  endDeadlock: (): NextStep =>
    nextStep("Raise the limit until you can give steps a different limit than their parent tasks", {
      caution: "Further parents can deadlock a raised limit again",
    }),
  restartHungWorker: (): NextStep =>
    nextStep("If the handler does not return, restart that worker", {
      caution: "A restart interrupts its other tasks if they outlast its drain time",
    }),
  addType: (): NextStep =>
    nextStep("Add the type to a worker's app, or cancel them", {
      connector: ". To list them, run:",
    }),
  skipUndos: (id: string): NextStep =>
    nextStep(`If you cannot fix that, check the steps, and cancel ${id} without its undos`),
  /** `correction` says what the command does. If this clock is behind, it starts work early. */
  correctClock: (correction: string): NextStep =>
    nextStep(`If this machine's clock is correct, ${correction}`),

  // A task takes too long. `caution` says what else a cancel would affect.
  cancelHolder: (id: string, caution?: string): NextStep =>
    nextStep(`If task ${id} hangs, cancel it`, { ...(caution && { caution }) }),
  cancelHung: (caution?: string): NextStep =>
    nextStep("If they hang, cancel them and set a timeout, or else set a longer warnAfter", {
      ...(caution && { caution }),
    }),
  cancelSnoozing: (caution?: string): NextStep =>
    nextStep("If what they wait for will never come, cancel them and set a totalTimeout", {
      ...(caution && { caution }),
    }),
  checkSender: (): NextStep =>
    nextStep("Check the sender, or set a longer warnAfter if the wait is normal"),
  correctSignalName: (awaited: string): NextStep =>
    nextStep(
      `If the sender means ${JSON.stringify(awaited)}, correct the name there, and send that ` +
        "signal to each task that has missed it",
      { connector: ". For one of them, run:" },
    ),
  removeObstacle: (): NextStep => nextStep("Remove the obstacle, or set a longer warnAfter"),

  // A task has ended.
  useSignalOrStart: (): NextStep =>
    nextStep("Send with signalOrStart if a task may end before it reads a signal"),
  correctInput: (): NextStep =>
    nextStep("A retry needs a valid input, or workers whose schema accepts this one"),
  checkPlan: (): NextStep => nextStep("Check the plan of a retry first"),
  /** `task` is "it", or names the task. */
  checkOutcome: (task: string): NextStep =>
    nextStep(`Check what ${task} did`, { caution: RETRY_OR_RESOLVE }),
  checkInterruptedStep: (id: string): NextStep =>
    nextStep(`Check what the interrupted step of task ${id} did`, {
      caution:
        "A retry repeats that step and continues; if you resolve the task instead, its remaining " +
        "steps never run",
    }),
  checkReplaced: (): NextStep =>
    nextStep("Check what the replaced task did, and retry the new one only if that is safe"),
  retryUndos: (runsHook: boolean): NextStep =>
    nextStep("Fix the cause, then run the remaining undos again", {
      ...(runsHook && { caution: HOOK_RUNS_AGAIN }),
    }),
  repairChild: (id: string): NextStep =>
    nextStep(`Repair its step ${id} first, and then retry this task`),
  retryHook: (): NextStep => nextStep("Fix the cause, then run the hook again"),
  replaceHook: (): NextStep =>
    nextStep("Deploy the hook again, or do its work yourself and cancel it"),
  /** `work` is what remains to be done for a task that was removed. */
  finishByHand: (work: string): NextStep => nextStep(`${work}, then dismiss the finding`),

  // Several tasks have ended the same way.
  retryFailed: (): NextStep => nextStep("Fix the cause, then retry them"),
  retryExpired: (): NextStep => nextStep("Free or add slots, or raise expiresIn, then retry them"),
  checkPlans: (): NextStep =>
    nextStep("Fix the cause, and check the plan of their retry, which has a warning", {
      connector: ". For one of them, run:",
    }),
  correctInputs: (): NextStep =>
    nextStep("They need valid inputs, or workers whose schema accepts theirs", {
      connector: ". Ask why about each of these:",
    }),
  /** `fact` says why no bulk retry is advised. */
  askWhy: (fact: string): NextStep =>
    nextStep(`${fact}, so ask why about each of them`, { connector: ". To list them, run:" }),
  checkOutcomes: (): NextStep =>
    nextStep("Resolve those that had their effect, and retry only the others", {
      connector: CHECK_EACH,
      caution: "They may have done their work",
    }),
  checkStepOutcomes: (): NextStep =>
    nextStep("Resolve the step where it had its effect, and retry only the other workflows", {
      connector: CHECK_EACH,
      caution:
        "They may have done their work in a step, and resolving a whole workflow skips its " +
        "remaining steps",
    }),
} as const;
