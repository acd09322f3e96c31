/** Code that compiles with 0.6.0, and must keep compiling. It never runs. */
import type { App, TaskContext, UniqueOptions } from "etask";
import { type ChatAction, type ChatHandlerOptions, createChatHandler } from "etask/dashboard";

type Options = ChatHandlerOptions<{ user: string }>;
type Authorize = Options["authorize"];

declare const options: Options;
declare const allowed: Record<ChatAction, boolean>;
declare function check(
  request: Request,
  own: { user: string },
  id: string,
  action: ChatAction,
): string;

export const implementations: Authorize[] = [
  check,
  () => false,
  async () => false as const,
  (_request, own, _id, action) => allowed[action] && own.user,
  (request, own, id, action) => options.authorize(request, own, id, action),
  (...args) => options.authorize(...args),
  (...args: Parameters<Authorize>) => check(...args),
];

export class Rights implements Pick<Options, "authorize"> {
  authorize(_request: Request, own: { user: string }, _id: string, action: ChatAction) {
    return allowed[action] && own.user;
  }
}

export function handlers<Own>(app: App, generic: ChatHandlerOptions<Own>) {
  return [
    createChatHandler(app, generic),
    createChatHandler(app, options),
    createChatHandler(app, { ...options, authorize: check }),
    createChatHandler<{ user: string }>(app, {
      ...options,
      authorize: (...args) => check(...args),
    }),
  ];
}

export const always: Pick<UniqueOptions, "replace"> = { replace: "always" };

interface Row {
  count: bigint | null;
  label: string | (() => string);
  dates: readonly Date[] & { readonly __brand: "sorted" };
}

interface StoredRow {
  count: string | null;
  label: string | undefined;
  dates: string[];
}

export async function converted(ctx: TaskContext, row: Row): Promise<StoredRow> {
  const stored = await ctx.step("read", () => row);
  return stored;
}
