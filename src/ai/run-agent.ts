/**
 * The entry point `runAgent`, which runs one turn of an AI agent inside a workflow: it calls the
 * model and the tools that the model asks for, until the model has answered. `AgentLoop` does that
 * work, and `SavedMessage` builds the assistant's message and passes it to the option `save`.
 */

import type { TaskContext } from "../index.ts";
import { AgentLoop } from "./agent-loop.ts";
import { storable } from "./failures.ts";
import {
  type AgentPrompt,
  type AgentResult,
  checkOptions,
  type RunAgentOptions,
  sdkCallOf,
} from "./options.ts";
import { SavedMessage } from "./saved-message.ts";
import { ai, requireSdk } from "./sdk.ts";
import { stepName, Turn } from "./turn.ts";
import { beginMessage } from "./writer.ts";

type Context = Record<string, unknown>;
type Output = ai.OutputInterface;

/** What `streamText` takes, except that `messages` may also be UI messages. */
export type RunAgentCall<
  Tools extends ai.ToolSet,
  Runtime extends Context,
  Out extends Output,
> = Omit<
  Parameters<typeof ai.streamText<Tools, Runtime, Out>>[0],
  "prompt" | "messages" | "tools" | "runtimeContext" | "output"
> & {
  tools?: Tools | undefined;
  runtimeContext?: Runtime | undefined;
  output?: Out | undefined;
} & AgentPrompt;

/**
 * Runs a call of the AI SDK in a workflow. Each call of the model and of a tool is a step, the
 * output goes live to the task's stream, and the workflow sleeps while a tool awaits approval.
 *
 * @throws StepFailedError (`STEP_FAILED`) when a model call has failed and is not retried any more.
 */
export function runAgent<
  Tools extends ai.ToolSet,
  Runtime extends Context = Context,
  Out extends Output = ai.OutputInterface<string, string, never>,
  Message extends ai.UIMessage = ai.UIMessage,
>(
  ctx: TaskContext,
  call: RunAgentCall<Tools, Runtime, Out>,
  options?: RunAgentOptions<Message>,
): Promise<AgentResult<ai.InferGenerateOutput<Out>, Message>>;
/** Runs a `ToolLoopAgent` in a workflow, with the same steps and output as a plain call. */
export function runAgent<
  CallOptions,
  Tools extends ai.ToolSet,
  Runtime extends Context,
  Out extends Output,
  Message extends ai.UIMessage = ai.UIMessage,
>(
  ctx: TaskContext,
  call: AgentPrompt & {
    readonly agent: ai.ToolLoopAgent<CallOptions, Tools, Runtime, Out>;
    readonly options?: NoInfer<CallOptions> | undefined;
  },
  options?: RunAgentOptions<Message>,
): Promise<AgentResult<[Out] extends [never] ? string : ai.InferGenerateOutput<Out>, Message>>;
export async function runAgent(
  ctx: TaskContext,
  call: object,
  options: RunAgentOptions = {},
): Promise<AgentResult<unknown>> {
  checkOptions(options);
  requireSdk();
  // The message's id comes from a step, so that it is the same in every replay.
  // With `formerly`, a second turn of the same name is refused: its steps are found by their names.
  const id = await ctx.step(stepName(options, "start"), (step) => step.id, { formerly: [] });
  const turn = new Turn(ctx, await sdkCallOf(withoutOwnMessage(id, call)), options, id);
  const loop = new AgentLoop(turn);
  const message = new SavedMessage(turn, loop.chunks);
  // Lets `messageWriter` find the message.
  beginMessage(message);
  message.saveOnUndo();
  try {
    const result = await turn.watch(loop.run()).catch(async (error) => {
      await turn.settings.onError?.({ error });
      // `storable` copies an SDK error without its request, which has the prompt. This error is
      // exempt: callers catch it by its class, and it does not hold the prompt.
      throw ai.NoObjectGeneratedError.isInstance(error) ? error : storable(error);
    });
    return { ...result, message: await message.finish() };
  } finally {
    message.isRunning = false;
  }
}

/**
 * Cuts the history off before this turn's own message. A handler that loads the history again in a
 * replay may find that message there, because the turn has saved it since.
 */
function withoutOwnMessage(id: string, call: object): object {
  const { messages } = Object(call);
  const own = Array.isArray(messages) ? messages.findIndex((each) => each?.id === id) : -1;
  return own < 0 ? call : { ...call, messages: messages.slice(0, own) };
}
