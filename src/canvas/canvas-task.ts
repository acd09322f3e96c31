/**
 * The task that `chain`, `group` and `each` return. Such a combination is called a canvas, and the
 * tasks in it are its "parts".
 *
 * All canvases share one task name, so workers need no definition of them. When a canvas is
 * enqueued, `WRAP` stores its "plan", a JSON description of the combination, together with the
 * input. Any worker can then execute that plan as a workflow (see `plan.ts`).
 */

import type { StandardSchemaV1 } from "@standard-schema/spec";
import { InvalidOptionsError } from "../base/errors.ts";
import { CANVAS } from "../base/values/canvas-names.ts";
import { hash } from "../base/values/hash.ts";
import { bindToSources } from "../task/define/bindings.ts";
import type { TaskContext } from "../task/define/context.ts";
import {
  type DelayOptions,
  TASK_OPTIONS,
  type TaskOptions,
} from "../task/define/enqueue-options.ts";
import type { TaskHandle } from "../task/define/handle.ts";
import { CANVAS_PARTS, CLAIM_SCOPE, WRAP } from "../task/define/internal-members.ts";
import { resolveStoredRetry, type StoredRetryOptions } from "../task/define/retry-policy.ts";
import { BaseTask, type RegisteredTask } from "../task/define/task.ts";
import {
  definitionOf,
  type InheritedOptions,
  inheritedOptionsOf,
  planIdentityText,
} from "./part.ts";
import { type CanvasInput, canvasInput, executePlan, type Plan } from "./plan.ts";

/** What a canvas is made of. */
export interface Canvas {
  readonly parts: readonly RegisteredTask[];
  /** The schema of its input. */
  readonly input: StandardSchemaV1 | undefined;
  /**
   * Builds the plan. This is done for each enqueue, because only then is it known which of the
   * parts an app lists.
   */
  plan(inherited: InheritedOptions): Plan;
}

/** A combined task. */
export class CanvasTask<In, Out> extends BaseTask<In, Out> {
  readonly name: string = CANVAS;
  override readonly input: StandardSchemaV1 | undefined;
  readonly #canvas: Canvas;

  constructor(canvas: Canvas) {
    super();
    this.#canvas = canvas;
    this.input = canvas.input;
    Object.assign(this, {
      [CANVAS_PARTS]: canvas.parts,
      [CLAIM_SCOPE]: () => this.#claimScope(),
      [WRAP]: (input: unknown, options?: DelayOptions) => this.#wrap(input, options),
    });
    // The canvas is enqueued through the app that its parts belong to.
    bindToSources(this, canvas.parts);
  }

  /**
   * Separates the `unique`, `throttle` and `debounce` keys of different canvases. They all share a
   * task name, so a hash of the plan tells them apart.
   */
  #claimScope(): string {
    return hash(planIdentityText(this.#canvas.plan({}))).toString(36);
  }

  /** The stored input: the plan together with the actual input. */
  #wrap(input: unknown, options: DelayOptions = {}): CanvasInput {
    const plan = this.#canvas.plan(inheritedOptionsOf(options, this));
    return canvasInput(plan, input, options);
  }

  /** The handler of a canvas that was derived with its own name, and so stores no plan. */
  run(input: In, ctx: TaskContext): Promise<never> {
    const plan = this.#canvas.plan(inheritedOptionsOf(this));
    return executePlan(plan, input, ctx, definitionOf) as Promise<never>;
  }

  /**
   * Without a name, the derived task is a canvas with other options. With a name, it is a task that
   * an app lists like any other, with this canvas as its handler. The type `never` fits each of the
   * overloads of `BaseTask.derive`, whose types are the ones that users see.
   */
  override derive(extension: TaskOptions & { readonly name?: string | undefined }): never {
    // An ordinary derived task has validated and merged the options, but it is no canvas. So they
    // are copied to a new canvas, which passes them on to its parts.
    const derived = super.derive(extension) as BaseTask<In, Out>;
    const copy = new CanvasTask<In, Out>(this.#canvas);
    if (derived.input !== undefined) Object.assign(copy, { input: derived.input });
    for (const option of TASK_OPTIONS) {
      const value: unknown = Reflect.get(derived, option);
      if (value !== undefined) Object.assign(copy, { [option]: value });
    }
    if ((derived.isolate ?? "inline") !== "inline") throw refused("cannot run isolated");
    // Validates that the retry policy can be stored, because the parts get it through the plan.
    if (derived.retry) resolveStoredRetry(derived.retry as StoredRetryOptions);
    const isNamed = derived.name !== CANVAS;
    // The named task is derived from the copy, so that its handler's plan has the new options.
    if (isNamed) return BaseTask.prototype.derive.call(copy, extension as object) as never;
    for (const member of ["run", "mapError", "onFailed"]) {
      if (Reflect.get(extension, member) !== undefined)
        throw refused(
          `with its own ${member} needs a name and must be listed in createApp({ tasks })`,
        );
    }
    const methods = (handle: TaskHandle<Out>) => derived.methods?.(handle);
    return Object.assign(copy, { methods }) as never;
  }
}

function refused(why: string): InvalidOptionsError {
  return new InvalidOptionsError(`A canvas ${why}.`);
}
