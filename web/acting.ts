/** Executes a user's actions and reports their outcome. */
import { signal } from "@preact/signals";
import { type Act, type Acted, DashboardError } from "../src/client/index.ts";
import { shortId } from "./ids.ts";
import { client } from "./state.ts";

/** The last message about an action. */
export const notice = signal<
  | {
      readonly text: string;
      readonly bad?: boolean;
      /** Set while the action continues; stops it. */
      readonly stop?: () => void;
      /** It is shown until the user closes it. */
      readonly stays?: boolean;
    }
  | undefined
>(undefined);

/** The task whose open form says how it is to run. A plain retry or start would ignore that. */
export const beingChanged = signal<string | undefined>(undefined);

/** Whether a retry or start of these tasks has to wait for an open form, which is then reported. */
export function waitsForForm(tasks?: readonly { readonly id: string }[]): boolean {
  const id = beingChanged.value;
  // Without a list, the server selects the tasks, and may select this one.
  if (id === undefined || tasks?.every((task) => task.id !== id)) return false;
  const text = `Nothing was started: the form of ${shortId(id)} is open. Send it, or close it.`;
  notice.value = { text, bad: true };
  return true;
}

/** Whether an action would start a task whose form is open, which is then reported. */
export function ignoresForm(request: Act): boolean {
  const starts = ["retry", "retryGroup", "run"].includes(request.action);
  return starts && waitsForForm("tasks" in request ? request.tasks : undefined);
}

/** A repetition within this time after an action is taken for a slip. */
export const TWICE_MS = 500;
const underWay = new Set<string>();

/** Executes an action and reports its outcome. A double click counts once. */
export async function act(request: Act, done: string): Promise<Acted | undefined> {
  const key = JSON.stringify(request);
  if (underWay.has(key)) return undefined;
  underWay.add(key);
  const acted = await send(request);
  if (acted) say(acted, done);
  setTimeout(() => underWay.delete(key), TWICE_MS);
  return acted;
}

/** Says which tasks a bulk retry leaves out; empty if there are none. */
export function skippedText({ skippedFor = [] }: Pick<Acted, "skippedFor">): string {
  const sentence = (areDone: boolean, why: string, next: string) => {
    const groups = skippedFor.filter(({ mayBeDone }) => mayBeDone === areDone);
    const count = groups.reduce((sum, group) => sum + group.count, 0);
    if (count === 0) return "";
    const ids = groups.flatMap((group) => group.ids).slice(0, 3);
    const some = ids.map(shortId).join(", ") + (count > ids.length ? ", …" : "");
    return ` ${count.toLocaleString("en")} skipped because ${why} (${some}).${next}`;
  };
  return (
    sentence(false, "of warnings", "") +
    sentence(true, "their work may be done", " Check each one, and resolve it if so.")
  );
}

/** Reports the outcome of an action. */
export function say(acted: Acted, done: string): void {
  const [[first], skipped] = [acted.refused, skippedText(acted)];
  const outcome = outcomeText(acted, done);
  notice.value = first
    ? {
        text: `${outcome}; ${shortId(first.id)}: ${withoutRevisions(first.why)}${skipped}`,
        bad: true,
      }
    : { text: `${outcome}.${skipped}`, bad: skipped !== "" };
}

/** What has happened according to the server. `done` is the word for what was asked for. */
export function outcomeText(
  { done: count, ids: [id], requested = 0, enqueued, removed }: Omit<Acted, "refused" | "cursor">,
  done: string,
): string {
  if (id && enqueued) {
    const has = enqueued === "joined" ? "already has this key" : "now has this input";
    return `No task was created: ${shortId(id)} ${has}`;
  }
  if (removed !== undefined) return `${id} ${done}: ${removed.toLocaleString("en")} removed`;
  const what = (part: number) => (count === 1 && id ? shortId(id) : part.toLocaleString("en"));
  const changed = `${what(count - requested)} ${done}`;
  if (requested === 0) return changed;
  const asked = `${what(requested)} asked to stop`;
  return requested === count ? asked : `${changed}, ${asked}`;
}

/** Resolves to `undefined` if the request has failed, and reports that. */
export async function send(request: Act): Promise<Acted | undefined> {
  if (ignoresForm(request)) return undefined;
  try {
    return await working(client.value.act(request));
  } catch (error) {
    notice.value = { text: messageOf(error), bad: true };
    return undefined;
  }
}

/**
 * Shows the button with the focus as busy until a request has its answer. That is the button which
 * was pressed, or the one that has opened its dialog or menu.
 */
export async function working<Answer>(request: Promise<Answer>): Promise<Answer> {
  const button = document.activeElement?.closest("button");
  button?.setAttribute("aria-busy", "true");
  try {
    return await request;
  } finally {
    button?.removeAttribute("aria-busy");
  }
}

// Safari gives a clicked button no focus.
document.addEventListener(
  "click",
  ({ target }) => (target as Element).closest("button")?.focus({ preventScroll: true }),
  { capture: true },
);

/** Whether a request has no answer from the dashboard, but at most one from a proxy. */
export function isUnanswered(error: unknown): boolean {
  if (error instanceof DashboardError) return error.code === "HTTP" && error.status >= 500;
  // That is how `fetch` fails, in words that differ among browsers.
  return error instanceof TypeError;
}

/** The text for a failed request. */
export function messageOf(error: unknown): string {
  if (isUnanswered(error)) return "The server did not answer. A change may still have been made.";
  return withoutRevisions(error instanceof Error ? error.message : String(error));
}

/** Rewords the refusal of a change to something that somebody else has changed first. */
export function withoutRevisions(text: string): string {
  return text.replace(/ since revision \d+: (.*) since revision \d+\./s, " meanwhile: $1.");
}
