/**
 * A user of the queue who does a bit of everything, at a steady and low rate, until stopped. Each
 * chore ends by itself and leaves nothing that retention does not remove.
 */
import type { Chance } from "../../sim/engine/chance.ts";
import { type Input, KINDS, MOVES, type Move } from "../../sim/world/handlers.ts";
import { type App, createApp } from "../../src/app/app.ts";
import { isEtaskError } from "../../src/base/errors.ts";
import type { Clock } from "../../src/base/time/clock.ts";
import type { DelayOptions } from "../../src/task/define/enqueue-options.ts";
import type { TaskHandle } from "../../src/task/define/handle.ts";

/** The queue of all tasks of a run. */
export const QUEUE = "soak";

/** What chores work with. */
export interface UserTools {
  readonly app: App;
  readonly url: string;
  readonly clock: Clock;
  readonly chance: Chance;
}

const PAUSE_MS_MAX = 1_500;
const RETENTION_MS = 5_000;
const SETTLE_MS_MAX = 120_000;
const LARGE = "x".repeat(200_000);

type Chore = (tools: UserTools) => Promise<unknown>;

/** More likely ones appear more than once. */
const CHORES: readonly Chore[] = [
  ...[run, run, run, run, run, run, later, later, later, later],
  ...[large, cancel, cancel, follow, follow, share, share, watch, schedule, visit],
];

/** Does chores until stopped. */
export class User {
  readonly #tools: UserTools;
  readonly #underWay = new Set<Promise<void>>();
  readonly #refusals = new Map<string, number>();
  readonly #over = new AbortController();
  #done = 0;

  constructor(tools: UserTools) {
    this.#tools = tools;
  }

  /** Number of chores under way, finished, and failed by error. */
  get progress(): Record<string, number> {
    return {
      underWay: this.#underWay.size,
      done: this.#done,
      ...Object.fromEntries(this.#refusals),
    };
  }

  /** Works until stopped. Rejects when a chore fails unexpectedly. */
  async run(): Promise<void> {
    const { clock, chance } = this.#tools;
    const { signal } = this.#over;
    while (!signal.aborted) {
      const chore = this.#begin(chance.pick(CHORES)).finally(() => this.#underWay.delete(chore));
      this.#underWay.add(chore);
      await clock.sleep(chance.below(PAUSE_MS_MAX), signal).catch(() => {});
    }
    await Promise.all(this.#underWay);
  }

  stop(): void {
    this.#over.abort();
  }

  async #begin(chore: Chore): Promise<void> {
    try {
      await chore(this.#tools);
      this.#done += 1;
    } catch (error) {
      if (!isEtaskError(error)) throw error;
      this.#refusals.set(error.code, (this.#refusals.get(error.code) ?? 0) + 1);
    }
  }
}

function enqueue(
  { app, chance }: UserTools,
  options: DelayOptions,
  input: Partial<Input> = {},
): Promise<TaskHandle> {
  const moves = Array.from({ length: 1 + chance.below(3) }, (): Move => chance.pick(MOVES));
  return app.tasks.enqueue(
    chance.pick(KINDS),
    { n: 0, moves, ...input },
    { queue: QUEUE, retention: RETENTION_MS, ...options },
  );
}

function settle(handle: TaskHandle): Promise<unknown> {
  return handle.settle({ timeout: SETTLE_MS_MAX });
}

async function run(tools: UserTools): Promise<void> {
  await settle(await enqueue(tools, {}));
}

async function later(tools: UserTools): Promise<void> {
  await settle(await enqueue(tools, { in: tools.chance.below(8_000) }));
}

async function large(tools: UserTools): Promise<void> {
  await settle(await enqueue(tools, {}, { padding: LARGE }));
}

async function cancel(tools: UserTools): Promise<void> {
  const handle = await enqueue(tools, {}, { moves: ["dawdle"] });
  await tools.clock.sleep(tools.chance.below(600));
  await handle.cancel({ grace: 500 });
  await settle(handle);
}

async function follow(tools: UserTools): Promise<void> {
  const handle = await enqueue(tools, {}, { moves: ["report"] });
  for await (const { progress } of handle.watch()) if (progress?.percent === 100) break;
  await handle.log();
}

async function share(tools: UserTools): Promise<void> {
  const key = tools.chance.pick(["one", "two"]);
  const claim = tools.chance.pick<DelayOptions>([
    { unique: key },
    { throttle: { key, per: 2_000 } },
    { debounce: { key, wait: 500, maxWait: 2_000 } },
  ]);
  const handles = await Promise.all([enqueue(tools, claim), enqueue(tools, claim)]);
  await Promise.all(handles.map(settle));
}

async function watch({ app, clock, chance }: UserTools): Promise<void> {
  const over = new AbortController();
  clock.after(chance.below(10_000), () => over.abort());
  for await (const { task } of app.backend.watch({ signal: over.signal })) {
    // Some watches are left early.
    if (task?.state === "failed" && chance.happens(0.1)) break;
  }
}

async function schedule({ app, clock, chance }: UserTools): Promise<void> {
  const name = `every-${chance.below(1_000_000)}`;
  const input: Input = { n: 0, moves: ["succeed"] };
  const task = { task: "plain", input, queue: QUEUE, retention: RETENTION_MS };
  await app.schedules.create(name, { ...task, every: 1_000 });
  await clock.sleep(5_000);
  await app.schedules.remove(name);
}

/** Opens an app, uses it briefly, and closes it. */
async function visit(tools: UserTools): Promise<void> {
  await using app = await createApp({ store: tools.url, logger: false });
  await settle(await enqueue({ ...tools, app }, {}, { moves: ["succeed"] }));
}
