import { act } from "../acting.ts";
import { confirm } from "./confirm.tsx";

/** A paused queue, task type or limit, or one key of a limit. */
export type Paused =
  | { readonly queue: string }
  | { readonly name: string }
  | { readonly limit: string; readonly key?: string | undefined };

/** Ends a pause. */
export function resume(paused: Paused): Promise<unknown> {
  if ("queue" in paused) return act({ action: "resume", ...paused }, "resumed");
  if ("name" in paused) return act({ action: "resumeType", ...paused }, "resumed");
  return act({ action: "resumeLimit", ...paused }, "resumed");
}

/** Asks first. For a button that live content can move, so that a click may hit its neighbour. */
export async function confirmResume(paused: Paused): Promise<void> {
  const title = `Resume ${pausedText(paused)}?`;
  const asked = { title, text: "Its waiting tasks will start.", yes: "Resume" };
  if ((await confirm(asked)) !== undefined) await resume(paused);
}

function pausedText(paused: Paused): string {
  if ("queue" in paused) return `queue ${paused.queue}`;
  if ("name" in paused) return `task type ${paused.name}`;
  return `limit ${paused.limit}${paused.key === undefined ? "" : ` for ${paused.key}`}`;
}
