import type { ShownState } from "../../src/task/read/summary.ts";
import { lookOf } from "../shown-state.ts";
import { linkTo, linkToTask } from "../state.ts";
import type { Part } from "../steps.ts";

/** Failures first, then active tasks. */
const ORDER: readonly ShownState[] = [
  ...(["failed", "expired", "stopping", "cancelled", "running", "in progress"] as const),
  ...(["pending", "scheduled", "succeeded"] as const),
];

type Many = NonNullable<Part["many"]>;

/** A link to all tasks of one step. */
export function AllOfMany({ of: { counts = {}, prefix } }: { readonly of: Many }) {
  const all = Object.values(counts).reduce((sum, each) => sum + each, 0);
  return (
    <a href={linkTo("tasks", undefined, { tab: "all", prefix })}>
      {all === 1 ? "1 task" : `${all.toLocaleString("en")} tasks`}
    </a>
  );
}

/** The nodes of a part, after its name; or else the input that tells it from its siblings. */
export function NodesOf({ of: { nodes, input } }: { readonly of: Part }) {
  if (nodes) return <span class="on-nodes"> {nodes}</span>;
  if (!input) return null;
  return (
    <>
      {" "}
      <code class="item-input" title={input}>
        {input}
      </code>
    </>
  );
}

/** Many tasks: their number by state, some examples, and a link to all. */
export function Counts({
  of: many,
  examples,
}: {
  readonly of: Many;
  readonly examples: readonly Part[];
}) {
  const found = ORDER.flatMap((state) => {
    const count = many.counts?.[state] ?? 0;
    return count > 0 ? [{ ...lookOf(state), count }] : [];
  });
  return (
    <>
      <span class="shares" aria-hidden="true">
        {found.map(({ state, word, count }) => (
          <i key={word} class={state} style={{ flexGrow: count }} />
        ))}
      </span>
      <ul class="counts">
        {found.map(({ state, word, count }) => (
          <li key={word} class={`state ${state}`}>
            {count.toLocaleString("en")} {word}
          </li>
        ))}
      </ul>
      <details open={examples.some(({ nodes, state }) => nodes || state === "failed")}>
        <summary>Show tasks</summary>
        <ul class="plain">
          {examples.map((part) => (
            <li key={part.id}>
              <a href={linkToTask(part.id ?? "")}>{part.name}</a>
              <NodesOf of={part} /> <span class={`state ${part.state}`}>{part.word}</span>
            </li>
          ))}
        </ul>
        <AllOfMany of={many} />
      </details>
    </>
  );
}
