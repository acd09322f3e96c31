import { kindOf } from "../keys/canvas-names.ts";
import type { SpecRecord } from "./records.ts";

const PLANS = ["task", "chain", "group", "each"];

/**
 * The value to store when a task gets another input. A canvas keeps its plan beside its input; a
 * value that contains a plan, as read from the store, replaces both. A task gets the input that a
 * canvas in its place would have got.
 */
export function storedInput({ name, input }: SpecRecord, given: unknown): unknown {
  const isCanvas = kindOf(name) !== name;
  if (isPlayable(given)) return isCanvas || given.plan.task !== name ? given : given.input;
  if (!isCanvas) return given;
  const { plan } = Object(input) as { readonly plan?: unknown };
  return { plan, ...(given !== undefined && { input: given }) };
}

interface Playable {
  readonly plan: { readonly task?: unknown };
  readonly input?: unknown;
}

function isPlayable(given: unknown): given is Playable {
  const { plan, input: _its, ...rest } = Object(given) as Record<string, unknown>;
  const parts = Object.keys(Object(plan));
  return PLANS.some((kind) => parts.includes(kind)) && Object.keys(rest).length === 0;
}
