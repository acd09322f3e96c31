import { useSignal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import type { LogAnswer } from "../../src/client/index.ts";
import { useView } from "../answers.ts";
import { past } from "../state.ts";
import { useScrollAlong } from "./scroll.ts";
import { clockText } from "./time.tsx";

const LINES_SHOWN = 500;

/** The handler's log, updated live. */
export function Log({ id }: { readonly id: string }) {
  const log = useSignal<LogAnswer>({ lines: [], dropped: 0 });
  const showsAll = useSignal(false);
  const fault = useSignal<string | undefined>(undefined);
  const at = past.value;
  useEffect(() => {
    log.value = { lines: [], dropped: 0 };
    showsAll.value = false;
    fault.value = undefined;
  }, [id, at]);
  useView("log", { id, at }, (answer, refused) => {
    fault.value = refused?.status === 500 ? refused.message : undefined;
    if (!answer) return;
    const { lines, dropped, reset } = answer as LogAnswer;
    // A new connection repeats the log from its first line, which may have changed since.
    const first = lines[0]?.line ?? Number.POSITIVE_INFINITY;
    const kept = reset ? [] : log.peek().lines.filter(({ line }) => line < first);
    if (kept.length === 0) log.value = { lines, dropped };
    else if (lines.length > 0) log.value = { ...log.peek(), lines: [...kept, ...lines] };
  });
  const wanted = useSignal("");
  const { lines, dropped } = log.value;
  const found = lines.filter(({ text }) => text.toLowerCase().includes(wanted.value.toLowerCase()));
  const scroll = useScrollAlong(found.length);
  const folded = showsAll.value ? 0 : Math.max(0, found.length - LINES_SHOWN);
  const showAll = () => {
    showsAll.value = true;
  };
  if (lines.length === 0 && dropped === 0 && !fault.value) return null;
  return (
    <section aria-labelledby="log">
      <div class="heading">
        <h2 id="log">Log</h2>
        <label>
          Find{" "}
          <input
            type="search"
            value={wanted.value}
            onInput={({ currentTarget }) => {
              wanted.value = currentTarget.value;
            }}
          />
        </label>
      </div>
      {fault.value && <p class="note bad">{fault.value}</p>}
      {folded > 0 && (
        <p class="faint">
          These are the last {LINES_SHOWN} of {found.length.toLocaleString("en")} lines.{" "}
          <button type="button" onClick={showAll}>
            Show all
          </button>
        </p>
      )}
      <div class="log" role="log" aria-live="off" aria-label="Log" {...scroll}>
        {dropped > 0 && <p class="faint">{dropped} earlier lines are not kept.</p>}
        {found.slice(folded).map((line) => (
          <LogLine key={line.line} of={line} />
        ))}
      </div>
    </section>
  );
}

function LogLine({ of: { at, attempt, text } }: { readonly of: LogAnswer["lines"][number] }) {
  return (
    <p>
      <time dateTime={at} title={at}>
        {clockText(at)}
      </time>{" "}
      <span class="faint">#{attempt}</span> {text}
    </p>
  );
}
