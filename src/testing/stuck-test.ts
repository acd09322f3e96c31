/**
 * Explains why a test with `testApp` hangs. Its clock moves only when the test says so, so a test
 * that awaits a task may wait forever: for a sleep, a signal, or a worker that lacks the task.
 *
 * If no task has changed for 2 s of real time, {@link StuckTest} prints what the awaited tasks wait
 * for, and how to fix that.
 */

import type { App } from "../app/app.ts";
import { consoleLogger } from "../base/events/event-log.ts";
import { systemClock } from "../base/time/clock.ts";
import type { TaskTree, WhyCode } from "../index.ts";
import type { TimeSkipper } from "./time-skipper.ts";

/** Shorter than the 5 s after which test runners end a test without saying why it hung. */
const HINT_MS = 2_000;
const NAMED_TASKS_MAX = 3;

const REMEDIES: Partial<Record<WhyCode, string>> = {
  "unknown-kind": "List it in testApp({ tasks }).",
  "no-worker": "Remove the option worker of testApp, or its queues.",
  paused: "Resume it with t.app.queues.resume(name).",
  "type-paused": "Resume it with t.app.types.resume(name).",
  "limit-paused": "Resume it with t.app.limits.resume(name).",
  "over-budget": "Raise it with t.app.limits.set(name, { starts }).",
};

/** Says why the tasks that somebody waits for do not end, with a remedy; empty if nobody waits. */
export async function whyAwaited(apps: readonly App[]): Promise<string> {
  const app = apps.at(-1) as App;
  const texts: string[] = [];
  for (const id of apps.flatMap(({ services }) => services.awaited).slice(0, NAMED_TASKS_MAX)) {
    const tree = await app.tasks.tree(id);
    const { task } = tree ? deepestOpen(tree) : {};
    if (!task) continue;
    const [{ code, text, subject }] = (await app.tasks.why(task.id)).reasons;
    const remedy =
      subject?.kind === "signal"
        ? "Send it with task.signal(…), or give ctx.waitFor a timeout."
        : (REMEDIES[code] ?? "");
    texts.push(`Task ${task.name} (${task.id}) has not ended: ${text}. ${remedy}`.trim());
  }
  return texts.join(" ");
}

/**
 * Follows unfinished steps down to the task that keeps this one from ending, which may be itself.
 */
function deepestOpen(tree: TaskTree): TaskTree {
  const open = tree.steps.filter(({ state }) => state === "open").flatMap(({ tasks }) => tasks);
  const [first] = open.filter(({ task }) => task.finishedAt === undefined);
  return first ? deepestOpen(first) : tree;
}

/** Prints why nothing happens when a test seems to hang. */
export class StuckTest {
  readonly #apps: readonly App[];
  readonly #time: TimeSkipper;
  readonly #closed = new AbortController();
  /** The real time of the last change. */
  #changedAt = 0;
  #isWatching = false;
  #lastHint = "";

  /** `apps` grows with each restart of the test's app. `time` moves the test's clock. */
  constructor(apps: readonly App[], time: TimeSkipper) {
    this.#apps = apps;
    this.#time = time;
  }

  /** Called whenever a task changes. Restarts the wait for the hint. */
  changed(): void {
    this.#changedAt = systemClock.monotonic();
    if (!this.#isWatching) this.#watch().catch(() => {});
  }

  /** Also prints the hint if `moving`, which advances the clock, takes long. */
  async during<T>(moving: Promise<T>): Promise<T> {
    const ended = new AbortController();
    const late = systemClock.sleep(HINT_MS, ended.signal);
    late.then(() => this.#printHint()).catch(() => {});
    try {
      return await moving;
    } finally {
      ended.abort();
    }
  }

  close(): void {
    this.#closed.abort();
  }

  /**
   * Prints the hint once no task has changed for a while. Until then its timer keeps the process
   * alive.
   */
  async #watch(): Promise<void> {
    const { signal } = this.#closed;
    const leftMs = () => this.#changedAt + HINT_MS - systemClock.monotonic();
    this.#isWatching = true;
    while (leftMs() > 0 && !signal.aborted) await systemClock.sleep(leftMs(), signal);
    this.#isWatching = false;
    if (!signal.aborted) await this.#printHint();
  }

  /** `active` counts the running handlers, for which the clock stands still. */
  async #printHint(): Promise<void> {
    const text = this.#time.active > 0 ? await this.#runningHint() : await this.#waitingHint();
    if (text === this.#lastHint) return;
    this.#lastHint = text;
    if (text !== "") consoleLogger.warn?.(text, {});
  }

  async #runningHint(): Promise<string> {
    const { items } = await this.#time.app.tasks.list({ state: "running", limit: NAMED_TASKS_MAX });
    const names = items.map(({ name, id }) => `${name} (${id})`).join(", ");
    return (
      `The test clock is paused while a handler runs, and the handler of ${names} has been ` +
      `running for ${HINT_MS} ms. To advance it meanwhile, for example to trigger a timeout, ` +
      'call t.clock.advance("1m").'
    );
  }

  async #waitingHint(): Promise<string> {
    const why = await whyAwaited(this.#apps);
    if (why === "" || this.#time.moving) return why;
    return `${why} The test clock is paused: advance it with t.skip("1h") or t.until(task.result()).`;
  }
}
