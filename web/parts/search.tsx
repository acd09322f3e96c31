/** One field that leads to everything: by its name, by its id, by a tag, or by what is in it. */
import { useSignal } from "@preact/signals";
import { useEffect, useRef } from "preact/hooks";
import type { TaskList, TaskQuery } from "../../src/client/index.ts";
import { ask } from "../answers.ts";
import { names, namesWith, readNames } from "../names.ts";
import { linkTo } from "../state.ts";
import { linkToTag } from "./tags.tsx";

interface Choice {
  readonly text: string;
  /** What it is. */
  readonly is: string;
  readonly link: string;
}

/** Most names of each sort, and most ids, that are offered. */
const OFFERED = 4;
const TAG_LENGTH_MAX = 200;
const PAUSE_MS = 150;
const ID = /^[a-z\d][\w.:@/-]*$/i;

const SORTS = [
  ["kinds", "kind"],
  ["queues", "queue"],
  ["limits", "limit"],
  ["schedules", "schedule"],
] as const;

/** The field at the top of each page. */
export function Search() {
  const field = useRef<HTMLInputElement>(null);
  const typed = useSignal("");
  const chosen = useSignal(-1);
  const stored = useSignal<readonly Choice[]>([]);
  const text = typed.value.trim();
  useEffect(() => {
    stored.value = [];
    let isOver = false;
    const timer = setTimeout(async () => {
      const found = await storedFor(text);
      if (!isOver) stored.value = found;
    }, PAUSE_MS);
    return () => {
      isOver = true;
      clearTimeout(timer);
    };
  }, [text]);
  const choices = text === "" ? [] : choicesFor(text, stored.value);
  const type = (value: string) => {
    typed.value = value;
    chosen.value = -1;
  };
  const go = (link: string) => {
    type("");
    field.current?.blur();
    location.hash = link;
  };
  const submit = async (event: Event) => {
    event.preventDefault();
    if (text === "") return;
    // The list of a tag would look complete, but lacks the tasks that have the text elsewhere.
    const isExact = (each: Choice) => each.text === text && each.is !== "tag";
    const known =
      choices[chosen.value] ?? choices.find(isExact) ?? (await storedFor(text)).find(isExact);
    go(known?.link ?? linkToText(text));
  };
  const press = (event: KeyboardEvent) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (event.key === "Escape") type("");
    if (!step || choices.length === 0) return;
    event.preventDefault();
    // One more than there are: back in the field.
    const count = choices.length + 1;
    chosen.value = ((chosen.value + 1 + step + count) % count) - 1;
  };
  return (
    <search>
      <form onSubmit={submit}>
        <input
          ref={field}
          id="search"
          type="search"
          // biome-ignore lint/a11y/noRedundantRoles: it has this role only with a list.
          role="combobox"
          list={undefined}
          placeholder="Find an order, a customer, a queue…"
          aria-label="Find tasks by id, tag or input, and everything else by name"
          aria-expanded={choices.length > 0}
          aria-controls="choices"
          aria-activedescendant={chosen.value < 0 ? undefined : `choice${chosen.value}`}
          autocomplete="off"
          value={typed.value}
          onFocus={readNames}
          onInput={({ currentTarget: { value } }) => type(value)}
          onKeyDown={press}
          onBlur={() => type("")}
        />
        <div id="choices" role="listbox" aria-label="Found" hidden={choices.length === 0}>
          {choices.map(({ text: name, is, link }, index) => (
            // biome-ignore lint/a11y/useFocusableInteractive: the focus stays in the field.
            // biome-ignore lint/a11y/useKeyWithClickEvents: the field has the keys.
            <div
              key={link}
              id={`choice${index}`}
              role="option"
              aria-selected={index === chosen.value}
              // The field would lose the focus, and the list would be gone before the click.
              onMouseDown={(event) => event.preventDefault()}
              onClick={() => go(link)}
            >
              <span>{name}</span> <small>{is}</small>
            </div>
          ))}
        </div>
      </form>
    </search>
  );
}

function choicesFor(text: string, stored: readonly Choice[]): readonly Choice[] {
  const named = SORTS.flatMap(([sort, is]) =>
    namesWith(names.value?.[sort] ?? [], text)
      .slice(0, OFFERED)
      .map((name) => ({
        text: name,
        is: is === "kind" ? "task type" : is,
        link: linkTo(is, name),
      })),
  );
  const inErrors = linkTo("errors", undefined, { text });
  return [
    ...named,
    ...stored,
    { text: `“${text}”`, is: "in tags, inputs and errors of tasks", link: linkToText(text) },
    { text: `“${text}”`, is: "in error groups", link: inErrors },
  ];
}

function linkToText(text: string): string {
  return linkTo("tasks", undefined, { text });
}

/** The first ids that begin with the text, and the tag if a task has it. */
async function storedFor(text: string): Promise<readonly Choice[]> {
  const [tagged, begun] = await Promise.all([
    text && [...text].length <= TAG_LENGTH_MAX ? listOf({ tag: text, limit: 1 }) : undefined,
    ID.test(text) ? listOf({ tab: "all", prefix: text, limit: OFFERED }) : undefined,
  ]);
  return [
    ...(begun?.rows ?? []).map(({ id }) => ({ text: id, is: "task", link: linkTo("task", id) })),
    ...(tagged?.rows.length || tagged?.cursor ? [{ text, is: "tag", link: linkToTag(text) }] : []),
  ];
}

function listOf(query: TaskQuery): Promise<TaskList | undefined> {
  return ask("tasks", query).catch(() => undefined);
}
