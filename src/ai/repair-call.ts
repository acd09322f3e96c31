/** Runs the user's `repairToolCall` as a workflow step, because a repair may ask a model. */

import type { StepContext } from "../index.ts";
import { reconstructLegacyCall } from "./legacy-calls.ts";
import { ai, type SdkCall } from "./sdk.ts";
import { type CallPart, ToolCall, type ToolCallRecord, toolNamed } from "./tool-call.ts";
import { toolStep, withToolErrorsOnly } from "./tool-steps.ts";
import type { Turn } from "./turn.ts";

/** What the SDK passes to `repairToolCall`. */
export type RepairRequest = Parameters<NonNullable<SdkCall["repairToolCall"]>>[0];

/** The result of the step: the repaired call with its record, or `null` if there is no repair. */
type StoredRepair = (CallPart & { readonly parsed?: ToolCallRecord }) | null;

/** Returns the repaired form of an invalid call, or the call itself if there is no repair. */
export async function repairCall(
  turn: Turn,
  call: ToolCall,
  request: RepairRequest,
): Promise<ToolCall> {
  const { setup, part } = call;
  const { toolCallId } = part;
  // Set only if the step runs now, and not in a replay. It saves running the schema again.
  let justParsed: ToolCall | undefined;
  const work = async ({ signal }: StepContext): Promise<StoredRepair> => {
    const changes = await askUsersRepair(call, { ...request, abortSignal: signal });
    if (!changes) return null;
    justParsed = await ToolCall.fromModel(setup, { ...part, ...changes, toolCallId });
    return { ...justParsed.part, parsed: justParsed.record };
  };
  const step = () => toolStep(turn, turn.stepName("repair", toolCallId), work);
  const stored = (await withToolErrorsOnly(turn, step)) as StoredRepair;
  if (!stored) return call;
  const { parsed: record, ...changes } = stored;
  const repaired = { ...part, ...changes, toolCallId };
  if (record) return ToolCall.fromRecord(setup, repaired, record, justParsed);
  // compat(data): 0.5.0 recorded a repair without its parsed form.
  return reconstructLegacyCall(turn, setup, repaired, "repair").catch((error) => turn.fail(error));
}

/** The SDK's request describes our stand-ins, so this passes the real tools and error instead. */
async function askUsersRepair(call: ToolCall, request: RepairRequest) {
  const { settings, activeTools } = call.setup;
  const repair = settings.repairToolCall ?? settings.experimental_repairToolCall;
  const all = Object.entries(settings.tools ?? {});
  const tools = Object.fromEntries(all.filter(([name]) => activeTools.includes(name)));
  const inputSchema: RepairRequest["inputSchema"] = async ({ toolName }) =>
    ai.asSchema(toolNamed(tools, toolName)?.inputSchema).jsonSchema;
  const error = (await call.error()) as RepairRequest["error"];
  return repair?.({ ...request, tools, inputSchema, error });
}
