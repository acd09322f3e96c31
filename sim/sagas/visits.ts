/** What users do with sagas that takes long, and so happens beside the operations. */
import type { Doer } from "../world/acts.ts";
import { NOTE, OUTPUT } from "./handlers.ts";

/** An act of a user on a saga. */
export type Visit = { readonly id: string } & (
  | { readonly kind: "ask"; readonly note: string }
  /** `back`: how many newer tokens the task has. */
  | { readonly kind: "complete"; readonly back: number }
  | { readonly kind: "read" }
  | { readonly kind: "erase" }
);

const WAIT_MS = 8_000;
/** How often a user looks for a link. */
const LOOK_MS = 400;

/** The tag of a saga. */
export function tagOf(id: string): string {
  return `order:${id}`;
}

/** Executes a visit. */
export async function visit(act: Visit, doer: Doer): Promise<void> {
  const { app, ledger } = doer;
  const { id } = act;
  switch (act.kind) {
    case "ask": {
      const answer = await app.tasks.ask(id, NOTE, act.note, { id: act.note, timeout: WAIT_MS });
      if (answer !== act.note) ledger.diary.onWrong("W15", id, `${act.note} got ${answer}`);
      return ledger.diary.count("ask");
    }
    case "complete":
      return complete(id, act.back, doer);
    case "read":
      return read(id, doer);
    case "erase":
      ledger.removed.add(id);
      if ((await app.erase({ tag: tagOf(id), timeout: WAIT_MS })).removed === 0) return;
      return ledger.diary.count("erase");
  }
}

async function complete(id: string, back: number, { app, clock, ledger: { diary } }: Doer) {
  const find = () => diary.tokens.get(id)?.at(-1 - back);
  for (let ms = 0; ms < WAIT_MS && !find(); ms += LOOK_MS) await clock.sleep(LOOK_MS);
  const token = find();
  if (token === undefined) return;
  await app.callbacks.complete(token, token, { timeout: WAIT_MS });
  if (diary.completed.has(token)) diary.onWrong("W15", id, "a callback was completed twice");
  diary.completed.add(token);
  diary.count("callback");
}

async function read(id: string, { app, clock, ledger }: Doer): Promise<void> {
  const over = new AbortController();
  clock.after(WAIT_MS, () => over.abort());
  const events = app.tasks.stream<string>(id, OUTPUT, { signal: over.signal });
  let chunks: { readonly part: string; readonly value: string }[] = [];
  for await (const event of events) {
    if (event.type === "chunk") chunks.push(event);
    else chunks = chunks.filter(({ part }) => part !== event.part);
  }
  if (events.ended !== "succeeded") return;
  if (chunks.length > 0) ledger.diary.count("stream");
  if (new Set(chunks.map(({ value }) => value)).size === chunks.length) return;
  ledger.diary.onWrong("W14", id, "a reader is left with the output of two tries of one step");
}
