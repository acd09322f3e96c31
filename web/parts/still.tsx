/** Lists that stand still while somebody reads them, so that a click never meets another row. */
import { useSignal } from "@preact/signals";
import { useEffect, useRef, useState } from "preact/hooks";
import type { TaskList, TaskQuery, TaskRow } from "../../src/client/index.ts";
import { ask, type Shown, useAnswer } from "../answers.ts";
import { cameBack } from "../scroll-position.ts";
import { past } from "../state.ts";

/** An item in its place; `isGone`: it is no longer in the list. */
export interface Standing<T> {
  readonly item: T;
  readonly isGone: boolean;
}

/** A list that stands still, and how many items have been added at its end. */
export interface Still<T> {
  readonly standing: readonly Standing<T>[];
  readonly added: number;
  /** Shows the list as it is now. */
  readonly renew: () => void;
}

/** Leaves items where they were first shown. New ones follow at the end, and lost ones stay. */
export function useStill<T>(
  subject: string,
  items: readonly T[],
  idOf: (item: T) => string,
): Still<T> {
  const [version, setVersion] = useState(0);
  const key = `${version} ${subject}`;
  const held = useRef({ key: "", items: new Map<string, T>(), first: 0 });
  if (held.current.key !== key || held.current.first === 0) {
    held.current = { key, items: new Map(), first: items.length };
  }
  const { items: known, first } = held.current;
  const present = new Set(items.map(idOf));
  for (const item of items) known.set(idOf(item), item);
  return {
    standing: [...known].map(([id, item]) => ({ item, isGone: !present.has(id) })),
    added: known.size - first,
    renew: () => setVersion(version + 1),
  };
}

/** A task in a list that it may have left meanwhile. */
export type StillRow = Omit<TaskRow, "state"> & { readonly state: TaskRow["state"] | "removed" };

/** A page of tasks that stands still. */
export interface StillPage extends Omit<TaskList, "rows"> {
  readonly rows: readonly StillRow[];
}

/** Addresses have to stay short; rows beyond that are shown as they were. */
const IDS_LENGTH_MAX = 5_000;

const PAGES_MAX = 20;
/** The pages that were shown last, for whoever goes back to one. */
const shownBefore = new Map<string, TaskList>();

function remember(key: string, page: TaskList): void {
  shownBefore.delete(key);
  shownBefore.set(key, page);
  const [oldest] = shownBefore.keys();
  if (oldest !== undefined && shownBefore.size > PAGES_MAX) shownBefore.delete(oldest);
}

/** A list of tasks, with the search that fills its page. */
export interface StillTasks extends Shown<StillPage> {
  readonly renew: () => void;
  /** When the rows were chosen, by the server's clock. */
  readonly listedAt: string | undefined;
  /** The page has room, and not all tasks have been searched. */
  readonly isShort: boolean;
  /** Why the search does not continue. */
  readonly stopped: string | undefined;
  /** Stops the search, or without a reason continues it. */
  readonly setStopped: (why?: string) => void;
}

interface Held {
  readonly key: string;
  readonly page: TaskList;
  readonly isOver?: boolean;
  readonly stopped?: string | undefined;
}

/**
 * A page of a list of tasks. While it has room, the search continues and adds rows at its end. Rows
 * keep their places, each as it is now, until `renew` or until the list is opened anew.
 */
export function useStillTasks(query: TaskQuery & { readonly limit: number }): StillTasks {
  const key = JSON.stringify([query, past.value]);
  const held = useSignal<Held | undefined>(undefined);
  if (held.peek()?.key !== key) {
    const page = cameBack() && shownBefore.get(key);
    held.value = page ? { key, page } : undefined;
  }
  const own = held.value;
  const ids = own?.page.rows.length && !own.isOver ? idsOf(own.page) : undefined;
  const now = useAnswer("tasks", { ...query, ids });
  const { answer, error } = now;
  const hold = (page: TaskList) => {
    held.value = { key, page };
    if (page.rows.length > 0) remember(key, page);
  };
  // An empty first page must not restart the search each time that it is sent.
  const isNew = !own || own.isOver || answer?.rows.length || !answer?.cursor;
  const first = isNew && !ids && !now.ids ? answer : undefined;
  useEffect(() => first && hold(first), [first, key]);
  const shown = first ?? (own && heldPage(own.page, now));
  const isShort = shown?.cursor !== undefined && shown.rows.length < query.limit;
  const change = (to: Partial<Held>) => {
    if (held.value) held.value = { ...held.value, ...to };
  };
  useEffect(() => {
    if (!own || !isShort || own.isOver || own.stopped) return undefined;
    const stop = new AbortController();
    ask("tasks", { ...query, cursor: own.page.cursor }, stop.signal).then(
      (next) => held.peek() === own && hold(extended(own.page, next)),
      ({ message }) => stop.signal.aborted || change({ stopped: `The search failed: ${message}` }),
    );
    return () => stop.abort();
  }, [own]);
  return {
    ...{ answer: shown, error, isShort, stopped: own?.stopped },
    listedAt: (first ?? own?.page)?.now,
    renew: () => change({ isOver: true }),
    setStopped: (stopped) => change({ stopped }),
  };
}

function extended(page: TaskList, next: TaskList): TaskList {
  const rows = new Map([...page.rows, ...next.rows].map((row) => [row.id, row]));
  const count = (page.looked?.count ?? 0) + (next.looked?.count ?? 0);
  return {
    ...page,
    ...next,
    now: page.now,
    cursor: next.cursor,
    rows: [...rows.values()],
    looked: { count, backTo: next.looked?.backTo },
  };
}

function idsOf({ rows }: Pick<TaskList, "rows">): readonly string[] {
  const ids = rows.map(({ id }) => id);
  return ids.filter((_, index) => ids.slice(0, index + 1).join().length <= IDS_LENGTH_MAX);
}

function heldPage(page: TaskList, { answer: now, ids }: Shown<TaskList>): StillPage {
  if (!now) return page;
  const { rows, cursor, complete, looked, encrypted } = page;
  const asked = new Set(ids);
  const found = new Map(now.rows.map((row) => [row.id, row]));
  return {
    ...{ ...now, cursor, complete, looked, encrypted },
    rows: rows.map((row) => {
      const lost = asked.has(row.id) ? ("removed" as const) : row.state;
      // A worker may add tags, which would make the row taller.
      return { ...(found.get(row.id) ?? { ...row, state: lost }), tags: row.tags };
    }),
  };
}

/**
 * The button that renews a list. Its place is kept while there is nothing to renew: if it pushed
 * the list down, everything below would move after all.
 */
export function Renew({ text, renew }: { readonly text: string; readonly renew: () => void }) {
  return (
    <button type="button" class="fresh" hidden={text === ""} onClick={renew}>
      {text || "Nothing new"}
    </button>
  );
}
