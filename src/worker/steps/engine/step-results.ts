/**
 * Keeps a handler from acting on a part of a step's result that JSON has lost. The work is done, so
 * the loss stops the workflow only when the handler reads what is missing:
 *
 * - For a result that could not be stored at all, such as a `Response`, the handler gets a
 *   stand-in. Reading that stops the workflow past any `catch`, which would repeat the work.
 * - The getters of class instances are replaced by ones that pause the workflow.
 */

import { copyJson } from "../../../base/values/json.ts";
import { StepFailedError, type StepMisusedError } from "../../../task/define/steps.ts";
import type { TaskFailure } from "../../../task/failure.ts";
import { withLostGetters } from "../../../task/records/lost-getters.ts";
import { lostGetter, pausing, unstoredResult } from "./misuse.ts";
import { hadGoneOn, hadPassedMistake, owesUndo, sparingUndos } from "./own-errors.ts";
import type { PausableWorkflow } from "./pause.ts";
import type { Engine, Step } from "./step.ts";
import type { Result } from "./step-state.ts";
import { isUnstorableResult } from "./unstorable.ts";

/** The members of a workflow by which a result can stop it. */
interface StoppableWorkflow extends PausableWorkflow {
  /** The handler has received a stand-in. */
  hasStandIns: boolean;
  /** Notes misuse, which no `catch` can hide. Returns it. */
  refuse(misuse: StepMisusedError): StepMisusedError;
  /** Ends the attempt as if the handler had thrown a step's error. */
  failWith(error: unknown): void;
}

/** Returns what the handler gets for the end of a step. */
export function resultForHandler(workflow: StoppableWorkflow, step: Step, result: Result): Result {
  if ("value" in result) {
    guardGetters(workflow, step.key, result.value, (name) => readGetter(workflow, step, name));
    return result;
  }
  const shape = step.hasUndo ? undefined : refusalOf(step, result.error)?.resultShape;
  if (!shape) return result;
  workflow.hasStandIns = true;
  return { value: standIn(shape, () => readStandIn(workflow, result.error)) };
}

/** Reads the stand-ins in what a handler returns, while that can still pause its workflow. */
export function readStandInsIn(workflow: StoppableWorkflow, returned: unknown): void {
  if (!workflow.hasStandIns || !owesUndo(workflow)) return;
  try {
    JSON.stringify(returned);
  } catch {
    // The workflow has noted a stand-in's error. Any other one comes again when it is stored.
  }
}

/** A copy of the result that is recorded under `key`. Reading a lost getter fails the undo. */
export function resultForUndo(step: Step, key: string, recorded: unknown): unknown {
  const result = copyJson(recorded);
  guardGetters(step.engine, key, result, (name) => {
    throw lostGetter(step.name, name);
  });
  return result;
}

function guardGetters(
  { journal }: Engine,
  key: string,
  result: unknown,
  read: (name: string) => undefined,
): void {
  const { getters } = journal.tasks.get(key)?.state ?? journal.get(key)?.record ?? {};
  if (getters) withLostGetters(result, getters, read);
}

/**
 * Whether a step's failure must end the workflow, as if no `catch` were there: the step has had its
 * effect, and nothing can stand in for its result. After the end, a person can resolve the step.
 */
export function isFatalResult(step: Step, error: unknown): boolean {
  return refusalOf(step, error) !== undefined && !hadGoneOn(step.engine);
}

/** The failure of a step whose work is done, and whose result was refused. */
function refusalOf({ engine, key, work }: Step, error: unknown): TaskFailure | undefined {
  if (!(error instanceof StepFailedError) || !isUnstorableResult(error.cause)) return undefined;
  if (work.keepsEffectOnFailure) return engine.journal.get(key)?.record.error;
  // A child workflow with undos has taken its work back.
  const child = engine.journal.tasks.get(key)?.state;
  return child?.error?.resultShape && !child.undo ? child.error : undefined;
}

function standIn(shape: NonNullable<TaskFailure["resultShape"]>, read: () => never): object {
  // Every `await` looks for `then`.
  const get = (_: object, key: PropertyKey) => (key === "then" ? undefined : read());
  const traps = { get, has: read, ownKeys: read, getOwnPropertyDescriptor: read };
  return new Proxy(shape === "list" ? [] : {}, { ...traps, getPrototypeOf: read });
}

function readStandIn(workflow: StoppableWorkflow, error: unknown): never {
  if (workflow.undos.phase || workflow.isClosed || workflow.hasReturned) throw error;
  // If an earlier call has gone on without reading it, a deploy has added the read.
  if (owesUndo(workflow) || (!workflow.currentTry && hadPassedMistake(workflow))) {
    throw workflow.refuse(pausing(unstoredResult(error as Error)));
  }
  workflow.failWith(error);
  throw error;
}

/** Stops the workflow, unless it is already past the read or is being undone. */
export function readGetter(workflow: StoppableWorkflow, step: Step, name: string): undefined {
  const { undos, currentTry, isClosed } = workflow;
  const error = lostGetter(step.name, name);
  // A pause runs a step's function again, up to this read, in every replay. Only a refund is worse.
  if (currentTry) throw currentTry.isUndo ? error : workflow.refuse(sparingUndos(workflow, error));
  if (undos.phase || isClosed || hadPassedMistake(workflow)) return undefined;
  throw workflow.refuse(pausing(error));
}
