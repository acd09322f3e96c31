/** Changes of a tool between two replays, and what each means for a call that has not run yet. */
import { z } from "zod";
import type { Code } from "./deployed-turn.ts";

interface Deploy {
  readonly before: Code;
  readonly after: Code;
  /** The input that the tool gets if the call runs at all. Default: 100 for Bob. */
  readonly input?: unknown;
  /** Why a call that has not run yet fails. */
  readonly refusal?: string;
  /** That also fails the turn. */
  readonly failsTurn?: true;
}

export const BOB = { to: "Bob", amount: 100 };
export const paying = (amount: number) =>
  z.object({ to: z.string(), amount: z.number().default(amount) });
const USUAL = paying(100);
const STRICT = USUAL.extend({ to: z.email() });
const making = (make: (to: string) => unknown) => z.object({ to: z.string().transform(make) });
export const plain =
  (schema: z.ZodType, more?: object, settings?: object): Code =>
  (kit) => ({ tools: { pay: kit.plain(schema, more) }, ...settings });
const task =
  (...given: Parameters<Parameters<Code>[0]["task"]>): Code =>
  (kit) => ({ tools: { pay: kit.task(...given) } });
const refining = (amount: number) => ({
  experimental_refineToolInput: { pay: (input: object) => ({ ...input, amount }) },
});
const from = (after: Code, refusal?: string): Deploy => ({
  before: plain(USUAL),
  after,
  ...(refusal && { refusal }),
});
const fromTask = (after: Code, refusal: string): Deploy => ({
  before: task(USUAL),
  after,
  refusal,
  failsTurn: true,
});
const transform = (before: (to: string) => unknown, after = before, refusal?: string): Deploy => ({
  ...from(plain(making(after)), refusal),
  before: plain(making(before)),
  input: { to: before("Bob") },
});
const GONE = "no longer available";
const MCP = { type: "dynamic", title: "Pay", metadata: { server: "bank" } };

export const DEPLOYS: Record<string, Deploy> = {
  "a default changes": from(plain(paying(900))),
  "a default is added": from(plain(USUAL.extend({ fee: z.number().default(5) }))),
  "a refinement changes": {
    before: plain(paying(1), {}, refining(100)),
    after: plain(paying(1), {}, refining(900)),
  },
  "a transform is not idempotent": transform((to) => `${to}!`),
  "a transform changes": transform(
    (to) => `${to}!`,
    (to) => `${to}?`,
  ),
  "a transform makes another Date": transform(
    () => new Date(1),
    () => new Date(2),
  ),
  "a transform makes the same instances": transform((to) => [new URL(`a:${to}`), NaN, new Set(to)]),
  "a transform makes another Set": transform(
    () => new Set([1]),
    () => new Set([2]),
    "changes the input that was shown",
  ),
  "the schema is stricter": from(plain(STRICT), "no longer accepts this input"),
  "the schema is looser": from(plain(z.looseObject({}))),
  "the tool is removed": from(() => ({}), GONE),
  "the tool is renamed": from((kit) => ({ tools: { send: kit.plain(USUAL) } }), GONE),
  "activeTools omits it": from(plain(USUAL, {}, { activeTools: ["gate"] }), GONE),
  "prepareStep omits it": from(
    plain(USUAL, {}, { prepareStep: () => ({ activeTools: ["gate"] }) }),
    GONE,
  ),
  "it loses its execute": from(plain(USUAL, { execute: undefined }), "replaced"),
  "it becomes a taskTool": from(task(USUAL), "replaced"),
  "it becomes dynamic": from(plain(USUAL, MCP)),
  "a dynamic tool is removed": { ...from(() => ({}), GONE), before: plain(USUAL, MCP) },
  "a taskTool's default changes": { before: task(USUAL), after: task(paying(900)) },
  "a taskTool's schema is stricter": fromTask(task(STRICT), "no longer accepts this input"),
  "a taskTool is removed": fromTask(() => ({}), GONE),
  "a taskTool becomes plain": fromTask(plain(USUAL), "replaced"),
  "a taskTool has another task": fromTask(task(USUAL, { name: "other" }), "replaced"),
  "a taskTool's input function throws": fromTask(
    task(USUAL, { input: () => z.never("No tenant").parse(1) }),
    "No tenant",
  ),
};
