/** What selects tasks for a list, and what is said of a search. */
import { useEffect, useLayoutEffect, useState } from "preact/hooks";
import type { TaskTab } from "../../src/client/index.ts";
import { TASK_STATES } from "../../src/task/records/state.ts";
import { knowsNodes, names, readNames } from "../names.ts";
import { linkHere, linkTo, may, route, setQuery } from "../state.ts";
import type { StillTasks } from "./still.tsx";
import { Ago } from "./time.tsx";

/** Lists of tasks in any state. */
export const SEARCHED: readonly TaskTab[] = ["recent", "all"];

/** The fields above a list of tasks. The rare ones are folded away until one of them is set. */
export function Filters({
  tab,
  withQueue,
  withName,
  withState,
}: {
  readonly tab: TaskTab;
  readonly withQueue: boolean;
  readonly withName: boolean;
  readonly withState: boolean;
}) {
  const searches = SEARCHED.includes(tab);
  const { query } = route.value;
  const rare = [
    ["tag", "Tag"],
    ...(query.has("node") || (knowsNodes.value && may("payloads")) ? [["node", "Node"]] : []),
    ...(query.has("agent") ? [["agent", "Agent"]] : []),
    ["prefix", "Id starts with"],
    ["error", "Error"],
  ] as [string, string][];
  useEffect(readNames, []);
  const [isOpen, setOpen] = useState(false);
  const active = [...rare, ...(searches ? [["state", "State"] as const] : [])]
    .flatMap(([name, label]) => (query.get(name) ? `${label}: ${query.get(name)}` : []))
    .concat(query.get("roots") === "true" ? "Top-level only" : []);
  const isActive = active.length > 0;
  useLayoutEffect(() => {
    if (isActive) setOpen(true);
  }, [isActive]);
  return (
    <form class="filters" onSubmit={(event) => event.preventDefault()}>
      {withQueue && <Field name="queue" label="Queue" />}
      {withName && <Field name="name" label="Task" />}
      <Field name="text" label="Contains" />
      <button type="button" class="fold" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        {["More filters", ...(isOpen ? [] : active)].join(" · ")}
      </button>
      <div class="filters rare" hidden={!isOpen}>
        {rare.map(([name, label]) => (
          <Field key={name} name={name} label={label} />
        ))}
        {searches && withState && <StateField />}
        <label>
          Top-level only
          <input
            type="checkbox"
            checked={query.get("roots") === "true"}
            onChange={({ currentTarget: { checked } }) =>
              setQuery({ roots: checked ? "true" : undefined, cursor: undefined })
            }
          />
        </label>
      </div>
      <Names id="queues" of={names.value?.queues} />
      <Names id="names" of={names.value?.kinds} />
    </form>
  );
}

function StateField() {
  return (
    <label>
      State
      <select
        value={route.value.query.get("state") ?? ""}
        onChange={({ currentTarget: { value } }) =>
          setQuery({ state: value || undefined, cursor: undefined })
        }
      >
        <option value="">any</option>
        {TASK_STATES.map((state) => (
          <option key={state} value={state}>
            {state === "pending" ? "waiting" : state}
          </option>
        ))}
      </select>
    </label>
  );
}

/** Keeps what somebody is typing, however often the list below it changes. */
export function Field({ name, label }: { readonly name: string; readonly label: string }) {
  const set = route.value.query.get(name) ?? "";
  const [field, change] = useState({ set, typed: set });
  if (field.set !== set) change({ set, typed: set });
  // Spaces can be part of a tag.
  const apply = (value: string) =>
    setQuery({ [name]: (name === "tag" ? value : value.trim()) || undefined, cursor: undefined });
  return (
    <label>
      {label}
      <input
        type="search"
        placeholder={name === "error" ? "name or code" : undefined}
        autocomplete="off"
        list={name === "queue" || name === "name" ? `${name}s` : undefined}
        value={field.typed}
        onInput={({ currentTarget: { value } }) => change({ set, typed: value })}
        onChange={({ currentTarget: { value } }) => apply(value)}
        onKeyDown={({ key, currentTarget: { value } }) => {
          if (key === "Enter" && field.typed !== set) apply(value);
        }}
      />
    </label>
  );
}

/** Names to choose from; a part of one is enough, too. */
function Names({
  id,
  of = [],
}: {
  readonly id: string;
  readonly of: readonly string[] | undefined;
}) {
  return (
    <datalist id={id}>
      {of.map((name) => (
        <option key={name} value={name} />
      ))}
    </datalist>
  );
}

/** How far a search has come, with the button that stops or continues it. */
export function Searching({
  of: { answer, isShort, stopped, setStopped },
}: {
  readonly of: StillTasks;
}) {
  if (!answer || !isShort) return null;
  const { count = 0, backTo } = answer.looked ?? {};
  return (
    <p class="note searching">
      <span role="status">
        {stopped ?? "Searching…"} {answer.rows.length} found in {tasksText(count)} so far
        {backTo && (
          <>
            , back to <Ago at={backTo} />
          </>
        )}
        .
      </span>
      <button type="button" onClick={() => setStopped(stopped ? undefined : "Stopped.")}>
        {stopped ? "Continue searching" : "Stop"}
      </button>
    </p>
  );
}

/** A number of tasks, in words. */
export function tasksText(count: number): string {
  return `${count.toLocaleString("en")} ${count === 1 ? "task" : "tasks"}`;
}

/** The page of a task that is gone says what became of it. */
export function PerhapsGone({ text }: { readonly text: string | undefined }) {
  if (text === undefined || !/^[a-z\d][\w.:@/-]*$/i.test(text)) return null;
  return (
    <>
      If it is an id, <a href={linkTo("task", text)}>see what happened to the task</a>.
    </>
  );
}

/** For a list that is empty with the filter Error, which may have been given a message. */
export function PerhapsMessage({ error }: { readonly error: string | undefined }) {
  if (error === undefined) return null;
  return (
    <>
      The filter Error takes the whole name or code of an error, such as <code>TypeError</code>;{" "}
      <a href={linkHere({ error: undefined, text: error })}>search for this text instead</a>.{" "}
    </>
  );
}
