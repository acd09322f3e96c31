/** Follows a changing answer over any number of connections. */

/** Options for following an answer. */
export interface FollowOptions {
  readonly signal?: AbortSignal;
  /** Called for each lost connection, while the next one is being opened. */
  readonly onLost?: (why: Error) => void;
}

/** Refuses unknown options. The check in `base/` would add its error classes to every page. */
export function checkClientOptions(what: string, given: object, known: readonly string[]): void {
  const key = Object.keys(given).find((each) => !known.includes(each));
  if (key === undefined) return;
  throw new TypeError(`${what} has no option "${key}"; known options: ${known.join(", ")}.`);
}

const RETRY_MS_MAX = 10_000;
const RETRY_MS_FIRST = 500;
const LASTED_MS = 2_000;

/**
 * The data of all events, from one connection after the other, until `signal` aborts. `connect`
 * opens a connection, and `isFinal` decides whether an error makes further tries pointless. A
 * server may close a connection that has delivered something; this does not count as a loss.
 */
export async function* followEvents(
  connect: () => Promise<Response>,
  isFinal: (error: unknown) => boolean,
  { signal, onLost }: FollowOptions,
): AsyncGenerator<string, void> {
  let pauseMs = RETRY_MS_FIRST;
  while (!signal?.aborted) {
    let hasYielded = false;
    // After a routine end the next connection follows at once, or live text would stall.
    let hasLasted = false;
    const timer = setTimeout(() => {
      hasLasted = true;
    }, LASTED_MS);
    try {
      for await (const data of eventsIn(await connect())) {
        if (signal?.aborted) return;
        hasYielded = true;
        pauseMs = RETRY_MS_FIRST;
        yield data;
      }
      if (!hasYielded) throw new Error("The connection was closed.");
      if (hasLasted) continue;
    } catch (error) {
      if (signal?.aborted) return;
      if (isFinal(error)) throw error;
      onLost?.(error as Error);
    } finally {
      clearTimeout(timer);
    }
    await pause(pauseMs, signal);
    pauseMs = Math.min(2 * pauseMs, RETRY_MS_MAX);
  }
}

function pause(ms: number, signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, ms);
    const end = () => {
      clearTimeout(timer);
      resolve();
    };
    signal?.addEventListener("abort", end, { once: true });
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
