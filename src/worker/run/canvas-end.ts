/**
 * Ends a canvas in the commit of its last step.
 *
 * The success of that step wakes the canvas, whose last attempt only returns the step's result. So
 * a worker that may take the canvas joins three parts into one: the end of the step, the take, and
 * the end of that attempt. The store then holds what the three would have left, and the attempt is
 * reported like any other. If the joined part is refused, the end of the step is committed alone.
 *
 * The canvas is woken and replayed if its attempt would do more: if middleware runs around it, if
 * its time is over, or after a manual retry, when earlier steps may run again.
 */
import { type FinishFacts, finishPart } from "../../broker/moves/finish.ts";
import type { ParentSeen } from "../../broker/moves/parent-news.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { keyUnchanged, type Part } from "../../store/part.ts";
import type { Attempt } from "../../task/attempt.ts";
import type { Middleware } from "../../task/define/middleware.ts";
import type { Registry } from "../../task/define/registry.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeSpec } from "../../task/records/decode.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { keyOfStep } from "../../task/step-names.ts";
import { childId } from "../steps/kinds/child.ts";
import type { NextTaker } from "../take/next-taker.ts";
import { isOver } from "./attempt-limits.ts";
import type { AttemptRunWorld } from "./attempt-run.ts";

/** Dependencies of {@link canvasEnd}. */
export interface CanvasEndWorld extends AttemptRunWorld {
  readonly registry: Pick<Registry, "find">;
  /** The app's middleware, called around every attempt. */
  readonly middleware: readonly Middleware[];
  /** Commits the ends of tasks, and takes tasks that become ready by them. */
  next(): Pick<NextTaker, "commit" | "passing">;
}

/** The last attempt of a canvas. */
export interface CanvasAttempt {
  readonly attempt: Attempt;
  readonly spec: SpecRecord;
}

/** The end of a step together with that of its canvas. */
export interface CanvasEnd extends CanvasAttempt {
  readonly part: Part;
  /** The parent of a canvas that is a step itself. */
  readonly parent: ParentSeen | undefined;
}

/**
 * Extends `part`, in which `step` succeeds with `result`, by the end of its canvas; `undefined` if
 * it is not the last step of a canvas, or this worker may not end that.
 */
export async function canvasEnd(
  { step, result, part }: { readonly step: Attempt; readonly result: unknown; readonly part: Part },
  { store, world, giveUp, registry, middleware, next }: CanvasEndWorld,
  factsOf: (canvas: CanvasAttempt) => FinishFacts,
): Promise<CanvasEnd | undefined> {
  const id = step.ready.parent?.id;
  if (id === undefined || middleware.some(({ run }) => run)) return undefined;
  const take = next().passing(part, id);
  const task = take && registry.find(take.attempt.ready.name);
  if (!take || !task?.lastStep || take.attempt.state.generation) return undefined;
  const entry = await untilAnswered(() => store.get(taskKey(id, "spec")), world, giveUp);
  const spec = entry && readOr(entry, decodeSpec);
  if (!entry || spec?.id !== id || spec.chunk || isOver(spec, world.clock)) return undefined;
  const name = task.lastStep(spec.input);
  if (name === undefined || childId(id, keyOfStep(name, "task")) !== step.id) return undefined;
  const { attempt } = take;
  const facts = factsOf({ attempt, spec });
  const parent = spec.parent && (await facts.parents?.of(spec.parent.id, id));
  const end = finishPart(attempt, { kind: "succeeded", result }, facts, parent).part;
  const guards = [...end.guards, keyUnchanged(entry.key, entry.modRevision)];
  return { attempt, spec, parent, part: take.endedBy({ ...end, guards }) };
}
