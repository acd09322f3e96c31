import type { TaskState } from "../../src/client/index.ts";
import { linkTo } from "../state.ts";
import { linkToTask, type Part } from "../steps.ts";

/** Failures first, then active tasks. */
const ORDER: readonly TaskState[] = [
  ...(["failed", "expired", "cancelled", "running", "pending", "scheduled", "succeeded"] as const),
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

/** The nodes of a part, after its name. */
export function NodesOf({ of: { nodes } }: { readonly of: Part }) {
  return nodes ? <span class="on-nodes"> {nodes}</span> : null;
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
    return count > 0 ? [{ state, count }] : [];
  });
  return (
    <>
      <span class="shares" aria-hidden="true">
        {found.map(({ state, count }) => (
          <i key={state} class={state} style={{ flexGrow: count }} />
        ))}
      </span>
      <ul class="counts">
        {found.map(({ state, count }) => (
          <li key={state} class={`state ${state}`}>
            {count.toLocaleString("en")} {state === "pending" ? "waiting" : state}
          </li>
        ))}
      </ul>
      <details open={examples.some(({ nodes }) => nodes)}>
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
