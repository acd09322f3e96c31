import type { App } from "../../src/app/app.ts";
import type { Clock } from "../../src/base/time/clock.ts";

const PAUSE_MS = 1_000;
const HELD_BYTES = 50_000;

/** Deliberate leaks, once a second each, to test the judge. */
const LEAKS: Readonly<Record<string, (app: App, held: unknown[]) => void>> = {
  heap: (_app, held) => {
    held.push(Array.from({ length: HELD_BYTES / 8 }, (_, index) => index + 0.5));
  },
  handles: (_app, held) => {
    held.push(setInterval(() => {}, 3_600_000));
  },
  streams: (app, held) => {
    held.push(app.backend.watch({ prefix: `leak-${held.length}/` }).next());
  },
};

/** The names of all leaks. */
export const LEAK_NAMES: readonly string[] = Object.keys(LEAKS);

/** Leaks until the process ends. */
export async function leak(name: string, app: App, clock: Clock): Promise<never> {
  const held: unknown[] = [];
  for (;;) {
    LEAKS[name]?.(app, held);
    await clock.sleep(PAUSE_MS);
  }
}
