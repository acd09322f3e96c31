/** One field that leads to everything: by its name, by its id, or by what is in it. */
import { useSignal } from "@preact/signals";
import { useEffect, useRef } from "preact/hooks";
import { ask } from "../answers.ts";
import { names, namesWith, readNames } from "../names.ts";
import { linkTo } from "../state.ts";

interface Choice {
  readonly text: string;
  /** What it is. */
  readonly is: string;
  readonly link: string;
}

/** Most names of each sort, and most ids, that are offered. */
const OFFERED = 4;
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
  const ids = useSignal<readonly string[]>([]);
  const text = typed.value.trim();
  useEffect(() => {
    ids.value = [];
    let isOver = false;
    const timer = setTimeout(async () => {
      const found = await idsWith(text);
      if (!isOver) ids.value = found;
    }, PAUSE_MS);
    return () => {
      isOver = true;
      clearTimeout(timer);
    };
  }, [text]);
  const choices = text === "" ? [] : choicesFor(text, ids.value);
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
    const known = choices[chosen.value] ?? choices.find((each) => each.text === text);
    go(
      known?.link ??
        ((await idsWith(text)).includes(text) ? linkTo("task", text) : linkToText(text)),
    );
  };
  const press = (event: KeyboardEvent) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (event.key === "Escape") type("");
    if (!step || choices.length === 0) return;
    event.preventDefault();
    // One more than there are: back in the field.
    const places = choices.length + 1;
    chosen.value = ((chosen.value + 1 + step + places) % places) - 1;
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
          aria-label="Find tasks by id or input, and everything else by name"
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

function choicesFor(text: string, ids: readonly string[]): readonly Choice[] {
  const named = SORTS.flatMap(([sort, is]) =>
    namesWith(names.value?.[sort] ?? [], text)
      .slice(0, OFFERED)
      .map((name) => ({
        text: name,
        is: is === "kind" ? "task type" : is,
        link: linkTo(is, name),
      })),
  );
  const tasks = ids.map((id) => ({ text: id, is: "task", link: linkTo("task", id) }));
  const inErrors = linkTo("errors", undefined, { text });
  return [
    ...named,
    ...tasks,
    { text: `“${text}”`, is: "in inputs and errors of tasks", link: linkToText(text) },
    { text: `“${text}”`, is: "in error groups", link: inErrors },
  ];
}

function linkToText(text: string): string {
  return linkTo("tasks", undefined, { text });
}

/** The first ids that begin with this; a whole id is the first of them. */
async function idsWith(prefix: string): Promise<readonly string[]> {
  if (!ID.test(prefix)) return [];
  const query = { tab: "all", prefix, limit: OFFERED } as const;
  return ask("tasks", query).then(
    ({ rows }) => rows.map(({ id }) => id),
    () => [],
  );
}
