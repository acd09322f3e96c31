/** Code that compiles with 0.5.0, and must keep compiling. It never runs. */
import { defineTask, type TaskContext } from "etask";
import type { ChatHandlerOptions } from "etask/dashboard";

export function wrapped(options: ChatHandlerOptions): ChatHandlerOptions {
  return { ...options, authorize: (request, own, id) => options.authorize(request, own, id) };
}

export function called({ authorize }: ChatHandlerOptions<null>, request: Request) {
  const check: (request: Request, own: null, id: string) => unknown = authorize;
  return [check, authorize(request, null, "chat")];
}

type Sorted<Item> = Item[] & { readonly __brand: "sorted" };

export async function brandedResult(sorted: Sorted<unknown>): Promise<Sorted<unknown>> {
  const task = defineTask({ name: "sort", run: () => sorted });
  return (await task.delay()).result();
}

export async function brandedStep(ctx: TaskContext, dates: Sorted<Date>): Promise<unknown> {
  const sorted = await ctx.step("sort", () => dates);
  return sorted.__brand;
}
