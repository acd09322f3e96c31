import { useEffect, useState } from "preact/hooks";
import type { DashboardError, StreamEvent, TaskAnswer } from "../../src/client/index.ts";
import { hidden, useAnswer } from "../answers.ts";
import { useScrollAlong } from "../parts/scroll.ts";
import { client } from "../state.ts";

type Task = TaskAnswer["task"];

const CHARACTERS_SHOWN = 100_000;
const PAINT_MS = 50;

/** A task's streams, live. One is shown at a time, because it takes a connection. */
export function Streams({ of: task }: { readonly of: Task }) {
  const names = useAnswer("streams", { id: task.id }).answer?.names ?? [];
  const [chosen, choose] = useState("");
  const name = names.includes(chosen) ? chosen : names[0];
  if (name === undefined) return null;
  return (
    <section aria-labelledby="streams">
      <div class="heading">
        <h2 id="streams">Streams</h2>
        <label>
          Stream{" "}
          <select value={name} onChange={({ currentTarget }) => choose(currentTarget.value)}>
            {names.map((each) => (
              <option key={each}>{each}</option>
            ))}
          </select>
        </label>
      </div>
      <Stream key={`${name} ${task.id} ${task.createdAt}`} of={task} name={name} />
    </section>
  );
}

/** The end of a stream's text. */
class Tail {
  cursor: string | undefined;
  isCut = false;
  /** Consecutive chunks of one part are joined. */
  #runs: { readonly part: string; text: string }[] = [];

  add(event: StreamEvent<unknown>): void {
    const { part, cursor } = event;
    this.cursor = cursor;
    if (event.type === "reset") {
      this.#runs = this.#runs.filter((run) => run.part !== part);
      return;
    }
    const text = typeof event.value === "string" ? event.value : `${JSON.stringify(event.value)}\n`;
    const last = this.#runs.at(-1);
    if (last?.part === part) last.text += text;
    else this.#runs.push({ part, text });
  }

  /** Drops what is too old to be shown, and returns the rest. */
  trim(): string {
    let excess = this.#runs.reduce((sum, { text }) => sum + text.length, -CHARACTERS_SHOWN);
    this.isCut ||= excess > 0;
    for (const run of this.#runs) {
      const cut = Math.max(0, excess);
      excess -= run.text.length;
      run.text = run.text.slice(cut);
    }
    this.#runs = this.#runs.filter(({ text }) => text !== "");
    return this.#runs.map(({ text }) => text).join("");
  }
}

function Stream({ of: { id, finishedAt }, name }: { readonly of: Task; readonly name: string }) {
  const [tail, setTail] = useState(() => new Tail());
  const [text, setText] = useState("");
  const [refusal, setRefusal] = useState("");
  // A retry changes `finishedAt`, and continues a stream that had ended.
  useEffect(() => {
    if (hidden.value) return undefined;
    const stop = new AbortController();
    let timer: ReturnType<typeof setTimeout> | undefined;
    const paint = () => {
      timer = undefined;
      setText(tail.trim());
    };
    const follow = async () => {
      const options = { after: tail.cursor, signal: stop.signal };
      for await (const event of client.value.stream(id, name, options)) {
        tail.add(event);
        timer ??= setTimeout(paint, PAINT_MS);
      }
    };
    paint();
    setRefusal("");
    follow().catch(({ code, message }: DashboardError) => {
      if (code === "HISTORY_LOST") setTail(new Tail());
      else setRefusal(message);
    });
    return () => {
      clearTimeout(timer);
      stop.abort();
    };
  }, [tail, finishedAt, hidden.value, client.value]);
  const scroll = useScrollAlong(text);
  return (
    <div class="log" role="log" aria-live="off" aria-label={`Stream ${name}`} {...scroll}>
      {tail.isCut && <p class="faint">Only the end is shown. For all of it: etask tasks stream</p>}
      <p>{text}</p>
      {refusal && <p class="faint">{refusal}</p>}
    </div>
  );
}
