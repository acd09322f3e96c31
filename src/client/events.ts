/**
 * Reads server-sent events with `fetch`, and reconnects whenever the connection ends. Both the
 * dashboard's client and the task feed's client use it, in browsers and in Node.
 */

/** Options for following an answer. */
export interface FollowOptions {
  readonly signal?: AbortSignal | undefined;
  /** Called for each lost connection, while the next one is being opened. */
  readonly onLost?: ((why: Error) => void) | undefined;
}

/**
 * Throws for an unknown option. The similar check in `base/` is not used, because it would add
 * etask's error classes to every browser bundle.
 */
export function checkClientOptions(what: string, given: object, known: readonly string[]): void {
  const key = Object.keys(given).find((each) => !known.includes(each));
  if (key === undefined) return;
  throw new TypeError(`${what} has no option "${key}"; known options: ${known.join(", ")}.`);
}

const RETRY_MS_MAX = 10_000;
const RETRY_MS_FIRST = 500;
/** If a connection was open this long and delivered data, its end is routine and needs no pause. */
const LONG_CONNECTION_MS = 2_000;
const POLL_MS = 5_000;

/** Opens a connection. For a poll, it asks the server to send what it has now, and to end. */
export type Connect = (signal: AbortSignal, isPoll: boolean) => Promise<Response>;

/** What is needed of a browser's `document`. */
interface Page extends EventTarget {
  readonly visibilityState: string;
}

/**
 * Yields the data of each event, across reconnections, until `signal` aborts. `connect` opens a
 * connection. If it fails, the error is thrown when `isFinal` says so; otherwise `onLost` is called
 * and the next try follows after a growing pause. A server may close a connection that has
 * delivered something, which does not count as a loss.
 *
 * Over HTTP/1.1, all tabs of a browser share six connections to a host. So a hidden tab polls
 * instead of keeping a connection open, and so does any tab if `mayStayOpen` is false. When the
 * tab's visibility changes, it reconnects at once, because browsers delay the timers of hidden
 * tabs.
 */
export async function* followEvents(
  connect: Connect,
  isFinal: (error: unknown) => boolean,
  { signal, onLost }: FollowOptions,
  mayStayOpen = true,
): AsyncGenerator<string, void> {
  const { document: page } = globalThis as { document?: Page };
  let pauseMs = RETRY_MS_FIRST;
  while (!signal?.aborted) {
    const isPoll = page !== undefined && (page.visibilityState === "hidden" || !mayStayOpen);
    // Ends this connection, or the pause after it, on an abort or a change of visibility.
    const connection = new AbortController();
    const end = () => connection.abort();
    signal?.addEventListener("abort", end);
    page?.addEventListener("visibilitychange", end);
    let hasYielded = false;
    // After a routine end the next connection follows at once, or live text would stall.
    let hasLasted = false;
    const timer = setTimeout(() => {
      hasLasted = true;
    }, LONG_CONNECTION_MS);
    try {
      try {
        for await (const data of eventsIn(await connect(connection.signal, isPoll))) {
          if (signal?.aborted) return;
          hasYielded = true;
          pauseMs = RETRY_MS_FIRST;
          yield data;
        }
        if (!hasYielded) throw new Error("The connection was closed.");
        if (hasLasted && !isPoll) continue;
      } catch (error) {
        if (connection.signal.aborted) continue;
        if (isFinal(error)) throw error;
        onLost?.(error as Error);
      }
      await waitOrAbort(Math.max(pauseMs, isPoll ? POLL_MS : 0), connection.signal);
      pauseMs = Math.min(2 * pauseMs, RETRY_MS_MAX);
    } finally {
      clearTimeout(timer);
      signal?.removeEventListener("abort", end);
      page?.removeEventListener("visibilitychange", end);
    }
  }
}

/** Resolves after this time, or when `signal` aborts. */
export function waitOrAbort(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, ms);
    const end = () => {
      clearTimeout(timer);
      resolve();
    };
    if (signal?.aborted) end();
    else signal?.addEventListener("abort", end);
  });
}

/** Parses server-sent events: https://html.spec.whatwg.org/multipage/server-sent-events.html */
async function* eventsIn(response: Response): AsyncGenerator<string, void> {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  let data: string[] = [];
  try {
    for (;;) {
      const { done, value } = (await reader?.read()) ?? { done: true, value: undefined };
      if (done) return;
      // Only CR and LF end a line. A CR at the very end may be the first half of a CRLF.
      const lines = (rest + value).split(/\r\n|\n|\r(?!$)/);
      rest = lines.pop() ?? "";
      for (const line of lines) {
        if (line.startsWith("data:")) data.push(line.replace(/^data: ?/, ""));
        if (line !== "" || data.length === 0) continue;
        yield data.join("\n");
        data = [];
      }
    }
  } finally {
    await reader?.cancel().catch(() => {});
  }
}
