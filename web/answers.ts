/**
 * The server's answers for everything that a page shows.
 *
 * All of them come over one connection, because browsers limit the connections to a server for all
 * tabs together. A hidden tab disconnects, and gets the current answers when it is visible again.
 */
import { computed, effect, type ReadonlySignal, type Signal, signal } from "@preact/signals";
import { useEffect, useState } from "preact/hooks";
import { type DashboardAnswers, DashboardError } from "../src/client/index.ts";
import { client, lost, past, readAfter, readSession } from "./state.ts";

/** Whether the tab is hidden, and so is to hold no connection. */
export const hidden = signal(document.hidden);
document.addEventListener("visibilitychange", () => {
  hidden.value = document.hidden;
});

type Name = keyof DashboardAnswers;

/** One request of the page. */
interface Look {
  readonly name: Name;
  readonly query: object;
  readonly heard: (answer: unknown, refused: DashboardError | undefined) => void;
  /** When the server has last read its answer; until then, when it was asked for. */
  readonly readAt: Signal<number>;
}

/** All current requests of the page; each change opens a new connection. */
const looks = signal<readonly Look[]>([]);

/** When the oldest answer on the page was read. */
export const oldestReadAt: ReadonlySignal<number> = computed(() =>
  Math.min(...looks.value.map(({ readAt }) => readAt.value)),
);

effect(() => {
  const [shown, from, after] = [looks.value, client.value, readAfter.value];
  if (hidden.value || shown.length === 0) return undefined;
  const stop = new AbortController();
  const follow = async () => {
    const asked = shown.map(({ name, query }) => [name, query] as const);
    const onRead = (index: number, ageMs: number) => {
      if (shown[index]) shown[index].readAt.value = Date.now() - ageMs;
    };
    const maxAgeMs = () => Math.max(0, Date.now() - after);
    const options = { signal: stop.signal, maxAgeMs, onLost: missed, onRead };
    for await (const { look, answer, refused } of from.followAll(asked, options)) {
      if (stop.signal.aborted) return;
      // Status 500 is a fault in this one answer, and its message says where to look.
      if (refused && refused.status > 500) missed(refused);
      else {
        lost.value = undefined;
        // The user's rights may have changed.
        if (refused?.status === 403) readSession();
        shown[look]?.heard(answer, refused);
      }
    }
  };
  // A page adds its requests one by one, so this waits for all of them.
  const timer = setTimeout(() => follow().catch((error) => stop.signal.aborted || ended(error)));
  return () => {
    clearTimeout(timer);
    stop.abort();
  };
});

function missed(why: unknown): void {
  const isStore = why instanceof DashboardError && why.code === "STORE_UNAVAILABLE";
  lost.value = { since: lost.value?.since ?? new Date(), store: isStore ? why.message : undefined };
  // It tells a login that has ended from a server that is away.
  readSession();
}

const AGAIN_MS = 5_000;

/**
 * The server no longer accepts the user, which the session explains better; or a proxy answers in
 * its place for a while.
 */
function ended(error: unknown): void {
  missed(error);
  setTimeout(() => {
    looks.value = [...looks.peek()];
  }, AGAIN_MS);
}

/** An answer as displayed; the last one stays until there is a newer one. */
export interface Shown<Answer> {
  readonly answer: Answer | undefined;
  readonly error: DashboardError | undefined;
  /** The tasks of an earlier page that it was asked for. */
  readonly ids?: readonly string[] | undefined;
}

/** An answer that is kept up to date; one of the past never changes. Without a query: none. */
export function useAnswer<Each extends Name>(
  name: Each,
  query: DashboardAnswers[Each][0] | undefined,
): Shown<DashboardAnswers[Each][1]> {
  type Answer = DashboardAnswers[Each][1];
  const [shown, show] = useState<Shown<Answer>>(NOTHING);
  const at = past.value;
  const asked = query && { ...query, at };
  // The same list, held in its place, does not count as another request.
  const subject = JSON.stringify([name, asked && { ...asked, ids: undefined }]);
  const [lastSubject, setLastSubject] = useState(subject);
  if (lastSubject !== subject) {
    setLastSubject(subject);
    show(NOTHING);
  }
  const { ids }: Pick<Shown<Answer>, "ids"> = Object(asked);
  useView(name, asked, (answer, error) =>
    show((before) =>
      // Each new connection reads the past again, which the store may have dropped since.
      error?.code === "HISTORY_LOST" && before.answer
        ? before
        : { answer: answer as Answer, error, ids },
    ),
  );
  return lastSubject === subject ? shown : NOTHING;
}

const NOTHING = { answer: undefined, error: undefined };

/** Receives every answer; for some requests, these contain only what is new. */
export function useView(name: Name, query: object | undefined, heard: Look["heard"]): void {
  useEffect(() => {
    if (!query) return undefined;
    const look = { name, query, heard, readAt: signal(Date.now()) };
    looks.value = [...looks.peek(), look];
    return () => {
      looks.value = looks.peek().filter((each) => each !== look);
    };
  }, [JSON.stringify([name, query])]);
}

/** Makes a single request without following it. */
export function ask<Each extends Name>(
  name: Each,
  query: DashboardAnswers[Each][0],
  stop?: AbortSignal,
): Promise<DashboardAnswers[Each][1]> {
  return client.value.get(name, { ...query, at: past.value }, stop);
}
