/** The names of kinds, queues, schedules and limits, to choose from while one types. */
import { signal } from "@preact/signals";
import type { NameList } from "../src/client/index.ts";
import { ask } from "./answers.ts";

/** All names, once somebody needed them. */
export const names = signal<NameList | undefined>(undefined);

/** Whether the store knows any node. The frame of the page reads this. */
export const knowsNodes = signal(false);

/** Reads them again: there may be new ones. */
export function readNames(): void {
  ask("names", {}).then(
    (found) => {
      names.value = found;
    },
    // Without them, only whole names are found.
    () => {},
  );
}

/** Those that contain a text; those that begin with it come first. */
export function namesWith(all: readonly string[], text: string): readonly string[] {
  const wanted = text.toLowerCase();
  const positionOf = (name: string) => name.toLowerCase().indexOf(wanted);
  return all
    .filter((name) => positionOf(name) !== -1)
    .toSorted((a, b) => Math.min(positionOf(a), 1) - Math.min(positionOf(b), 1));
}

/** What to ask for if somebody typed a name or a part of it: one, or all that contain it. */
export function meant(
  of: "kinds" | "queues",
  typed: string | undefined,
): string | readonly string[] | undefined {
  const all = names.value?.[of] ?? [];
  if (typed === undefined || all.includes(typed)) return typed;
  const found = namesWith(all, typed);
  return found.length > 1 ? found : (found[0] ?? typed);
}
