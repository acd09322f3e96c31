import type { StandardSchemaV1 } from "@standard-schema/spec";
import { InvalidOptionsError } from "../base/errors.ts";
import { CANVAS } from "../base/values/canvas-names.ts";
import { hash } from "../base/values/hash.ts";
import { bindLike } from "../task/define/bindings.ts";
import type { TaskContext } from "../task/define/context.ts";
import {
  type DelayOptions,
  TASK_OPTIONS,
  type TaskOptions,
} from "../task/define/enqueue-options.ts";
import type { TaskHandle } from "../task/define/handle.ts";
import { resolveStoredRetry, type StoredRetryOptions } from "../task/define/retry-policy.ts";
import { BaseTask, type RegisteredTask } from "../task/define/task.ts";
import { claimText, definitionOf, type SharedOptions, sharedIn } from "./part.ts";
import { type CanvasInput, canvasInput, type Plan, play } from "./plan.ts";

/** What a canvas is made of. */
export interface Canvas {
  readonly parts: readonly RegisteredTask[];
  /** The schema of its input. */
  readonly input: StandardSchemaV1 | undefined;
  /** Its plan. Made for each task, because only then it is known which parts an app lists. */
  plan(shared: SharedOptions): Plan;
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
    bindLike(this, canvas.parts);
  }

  /** Two canvases are different tasks, although they share a name. */
  get claimScope(): string {
    return hash(claimText(this.#canvas.plan({}))).toString(36);
  }

  /** The stored input: the plan together with the actual input. */
  wrap(input: unknown, options: DelayOptions = {}): CanvasInput {
    const plan = this.#canvas.plan({ ...sharedIn(this), ...sharedIn(options) });
    return canvasInput(plan, input, options);
  }

  /** Runs it as the handler of a derived task that has a name. */
  run(input: In, ctx: TaskContext): Promise<never> {
    const plan = this.#canvas.plan(sharedIn(this));
    return play(plan, input, ctx, definitionOf) as Promise<never>;
  }

  /**
   * Without a name, the derived task is a canvas with other options. With a name, it is a task that
   * an app lists like any other, with this canvas as its handler.
   */
  override derive(extension: TaskOptions & { readonly name?: string }): never {
    const derived = super.derive(extension) as BaseTask<In, Out>;
    const own = new CanvasTask<In, Out>(this.#canvas);
    for (const member of ["input", ...TASK_OPTIONS] as (keyof TaskOptions)[]) {
      if (derived[member] !== undefined) Object.assign(own, { [member]: derived[member] });
    }
    if ((derived.isolate ?? "inline") !== "inline") throw refused("cannot run isolated");
    // Its parts get it with their plan.
    if (derived.retry) resolveStoredRetry(derived.retry as StoredRetryOptions);
    if (derived.name !== CANVAS)
      return BaseTask.prototype.derive.call(own, extension as object) as never;
    for (const member of ["run", "mapError", "onFailed"]) {
      if (member in extension)
        throw refused(
          `with its own ${member} needs a name and must be listed in createApp({ tasks })`,
        );
    }
    return Object.assign(own, {
      methods: (handle: TaskHandle<Out>) => derived.methods?.(handle),
    }) as never;
  }
}

function refused(why: string): InvalidOptionsError {
  return new InvalidOptionsError(`A canvas ${why}.`);
}
