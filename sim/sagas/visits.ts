/** What users do with sagas that takes long, and so happens beside the operations. */
import type { StreamEvent } from "../../src/index.ts";
import type { Performer } from "../world/performer.ts";
import { isShown, NOTE, OUTPUT } from "./handlers.ts";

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
export async function visit(act: Visit, doer: Performer): Promise<void> {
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

async function complete(id: string, back: number, { app, clock, ledger, process }: Performer) {
  const { diary } = ledger;
  const find = () => diary.tokens.get(id)?.at(-1 - back);
  for (let ms = 0; ms < WAIT_MS && !find(); ms += LOOK_MS) await clock.sleep(LOOK_MS);
  const token = find();
  if (token === undefined) return;
  const isKept = ledger.span(process);
  await app.callbacks.complete(token, token, { timeout: WAIT_MS });
  if (!isKept()) return;
  if (diary.completed.has(token)) diary.onWrong("W15", id, "a callback was completed twice");
  diary.completed.add(token);
  diary.count("callback");
}

async function read(id: string, { app, clock, ledger: { diary } }: Performer): Promise<void> {
  const over = new AbortController();
  clock.after(WAIT_MS, () => over.abort());
  const { signal } = over;
  const stateOf = async () => JSON.stringify(await app.tasks.get(id));
  const events: StreamEvent<string>[] = [];
  // It resumes after its first event, after its second, after its fourth, and so on.
  for (let ended: string | undefined; ended !== "succeeded";) {
    const reader = app.tasks.stream<string>(id, OUTPUT, { signal, after: events.at(-1)?.cursor });
    const enough = 2 * events.length;
    for await (const event of reader) if (events.push(event) >= enough) break;
    ({ ended } = reader);
    if (signal.aborted || (ended && ended !== "succeeded")) return;
  }
  const chunks = chunksLeft(events);
  if (chunks.length > 0) diary.count("stream");
  if (new Set(chunks).size !== chunks.length) {
    diary.onWrong("W14", id, "a reader is left with the output of two tries of one step");
  }
  const steps = events.flatMap(({ task }) => task.slice(id.length).split("/").slice(1));
  if (!steps.every(isShown)) diary.onWrong("W14", id, "a reader got a child that is not shown");
  // An operator may run the task again meanwhile. Then the first reader has more to read.
  const late: StreamEvent<string>[] = [];
  const options = { signal, follow: false };
  for await (const event of app.tasks.stream<string>(id, OUTPUT, options)) late.push(event);
  const before = await stateOf();
  const rest = app.tasks.stream(id, OUTPUT, { ...options, after: events.at(-1)?.cursor });
  for await (const _ of rest) return;
  if (rest.ended !== "succeeded" || signal.aborted || before !== (await stateOf())) return;
  const kept = chunksLeft(late);
  if (chunks.join() === kept.join()) return;
  diary.onWrong("W14", id, `a live reader is left with ${chunks}, and a late one with ${kept}`);
}

function chunksLeft(events: readonly StreamEvent<string>[]): string[] {
  const reset = new Set(events.flatMap(({ type, part }) => (type === "reset" ? part : [])));
  return events.flatMap((event) =>
    event.type === "chunk" && !reset.has(event.part) ? `${event.task} ${event.value}` : [],
  );
}
