import { act } from "../acting.ts";
import { confirm } from "./confirm.tsx";

/** A paused queue, a paused limit, or one key of a limit. */
export type Paused =
  { readonly queue: string } | { readonly limit: string; readonly key?: string | undefined };

/** Ends a pause. */
export function resume(paused: Paused): Promise<unknown> {
  return "queue" in paused
    ? act({ action: "resume", ...paused }, "resumed")
    : act({ action: "resumeLimit", ...paused }, "resumed");
}

/** Asks first. For a button that live content can move, so that a click may hit its neighbour. */
export async function confirmResume(paused: Paused): Promise<void> {
  const what =
    "queue" in paused
      ? `queue ${paused.queue}`
      : `limit ${paused.limit}${paused.key === undefined ? "" : ` for ${paused.key}`}`;
  const asked = { title: `Resume ${what}?`, text: "Its waiting tasks will start.", yes: "Resume" };
  if ((await confirm(asked)) !== undefined) await resume(paused);
}
