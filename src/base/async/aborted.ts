type Act = (reason: unknown) => void;

/** What to call when a signal aborts, and our single listener on that signal. */
interface Listening {
  readonly acts: Set<Act>;
  readonly listener: () => void;
}

const listening = new WeakMap<AbortSignal, Listening>();

/**
 * Calls `act` with the reason once the signal aborts, or at once if it already has; returns a
 * function that unregisters `act`.
 *
 * All callbacks of a signal share one listener, because Node searches all listeners whenever one is
 * added. Thousands of waits may register one each, so little is kept per callback.
 */
export function onAbort(signal: AbortSignal, act: Act): () => void {
  if (signal.aborted) {
    act(signal.reason);
    return () => {};
  }
  const { acts } = listening.get(signal) ?? listenTo(signal);
  // A callback that is registered twice is wrapped, so that the set holds it twice.
  const own: Act = acts.has(act) ? (reason) => act(reason) : act;
  acts.add(own);
  return () => {
    if (acts.delete(own) && acts.size === 0) stopListening(signal);
  };
}

function stopListening(signal: AbortSignal): void {
  const known = listening.get(signal);
  // Node never frees a signal made by `AbortSignal.any` while it has a listener.
  if (known) signal.removeEventListener("abort", known.listener);
  listening.delete(signal);
}

/** Resolves when the signal aborts, or at once if it already has. */
export async function aborted(signal: AbortSignal): Promise<void> {
  await new Promise<void>((resolve) => onAbort(signal, () => resolve()));
}

function listenTo(signal: AbortSignal): Listening {
  const acts = new Set<Act>();
  const listener = () => {
    for (const act of acts) act(signal.reason);
  };
  signal.addEventListener("abort", listener, { once: true });
  const made = { acts, listener };
  listening.set(signal, made);
  return made;
}
