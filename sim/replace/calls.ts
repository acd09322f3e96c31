/** What users do in the worlds of this folder. */
import type { App } from "../../src/app/app.ts";
import type { BaseTask } from "../../src/task/define/task.ts";
import { type Chance, chanceFor } from "../engine/chance.ts";
import type { Scheduler } from "../engine/scheduler.ts";
import type { Actor } from "../world/actor.ts";
import { NOTE, type Post, STAGES, UPLOADS, WORKS } from "./tasks.ts";
import { UPLOAD_KEY } from "./work-check.ts";

/** For how long users make calls. */
export const CALLS_MS = 4_000;
const POSTS = 9;
/** Calls come in bursts, so that they compete. */
const BURST_MS = 500;
/** Longer than any world lasts. */
const FOREVER_MS = 3_600_000;
const SHORT: Post = { n: 0, ms: 20, work: "obeys" };

/** Makes a call after `ms`, in one of the producers. */
type Later = (ms: number, call: (app: App) => Promise<unknown>) => void;

/**
 * Plans the calls of a seed. Each may be refused, or fail with the store. Returns a rival, who at
 * once changes or replaces one of the posts.
 */
export function planCalls(
  seed: number,
  scheduler: Scheduler,
  producers: readonly Actor[],
): (id: string) => void {
  const chance = chanceFor(seed, "calls");
  const later: Later = (ms, call) => {
    const producer = chance.pick(producers);
    scheduler.after(ms, () => void (producer.app && call(producer.app).catch(() => {})));
  };
  // The key "b" has both kinds of `replace`.
  const kindOfA = chance.pick([true, true, "always"] as const);
  const replacements = new Map<string, (app: App) => Promise<unknown>>();
  for (let index = 0; index < POSTS; index += 1) {
    const id = `post-${index}`;
    const at = BURST_MS * chance.below(CALLS_MS / BURST_MS);
    const key = chance.pick(["a", "a", "b"]);
    const replace = key === "a" ? kindOfA : chance.pick([true, "always"] as const);
    const input = { ...postOf(chance), key };
    const options = { id, unique: { key, replace }, in: chance.pick([0, 0, 0, 2_000]) };
    const enqueue = (app: App) => app.tasks.enqueue("post", input, options);
    later(at, enqueue);
    replacements.set(id, (app) => app.tasks.enqueue("post", SHORT, { unique: options.unique }));
    if (chance.happens(0.2)) later(at + 900, enqueue);
    for (let count = chance.pick([0, 0, 1, 2]); count > 0; count -= 1) {
      later(at + chance.pick([200, 1_000, 2_000]), changeOf(chance, id));
    }
  }
  for (let count = 0; count < 2; count += 1) {
    const input = postOf(chance);
    const unique = { key: "c", again: true };
    later(chance.between(0, CALLS_MS), (app) => app.tasks.enqueue("post", input, { unique }));
    later(chance.between(0, CALLS_MS), signalOf(chance, "inbox"));
  }
  later(chance.between(0, CALLS_MS), changeOf(chance, "inbox"));
  if (chance.happens(0.4)) planTimer(chance, later);
  if (chance.happens(0.5)) planUploads(chance, later);
  if (chance.happens(0.4)) planUnkept(chance, later);
  return (id) => {
    const replace = replacements.get(id);
    const hasten = ({ tasks }: App) => tasks.edit(id, { in: 0 });
    const cancel = ({ tasks }: App) => tasks.cancel(id);
    if (replace) later(0, chance.pick([replace, hasten, cancel, changeOf(chance, id)]));
  };
}

/** Replaces work that outlasts the grace of its cancel, or never ends. */
function planUploads(chance: Chance, later: Later): void {
  const unique = { key: UPLOAD_KEY, replace: chance.pick([true, "always", "always"] as const) };
  const options = { unique, retention: chance.pick([0, 3_600_000]) };
  const ms = chance.pick([14_000, 18_000, FOREVER_MS]);
  const upload: Post = chance.happens(0.2)
    ? { n: 0, ms, work: "ignores a cancel" }
    : { n: 0, ms, stages: [chance.pick(UPLOADS)] };
  later(0, (app) => app.tasks.enqueue("post", upload, options));
  for (let count = 1 + chance.below(2); count > 0; count -= 1) {
    const at = chance.between(300, CALLS_MS);
    later(at, (app) => app.tasks.enqueue("post", SHORT, options));
  }
}

/** Replaces a workflow that is removed as soon as its child with `atMostOnce` has succeeded. */
function planUnkept(chance: Chance, later: Later): void {
  const options = { unique: { key: "unkept", replace: true }, retention: 0 };
  const input: Post = { n: 0, ms: 1_000, stages: [chance.pick(["sends", "nests"] as const)] };
  later(0, (app) => app.tasks.enqueue("post", input, options));
  later(chance.between(300, 2_000), (app) => app.tasks.enqueue("post", SHORT, options));
}

/** Resets a timer while its task runs, and then several times before the next one is due. */
function planTimer(chance: Chance, later: Later): void {
  const input: Post = { n: 0, ms: 400, work: "ignores a cancel" };
  const unique = { key: "timer", replace: true };
  later(0, (app) => app.tasks.enqueue("post", input, { unique }));
  for (const at of [200, chance.between(1_300, 2_600), chance.between(2_400, CALLS_MS)]) {
    later(at, (app) => app.tasks.enqueue("post", input, { unique, in: 2_500 }));
  }
}

function postOf(chance: Chance): Post {
  if (chance.happens(0.5)) return workflowOf(chance, []);
  return { n: 0, ms: chance.pick([20, 400, 1_500]), work: chance.pick(WORKS) };
}

function workflowOf(chance: Chance, first: NonNullable<Post["stages"]>): Post {
  const more = Array.from({ length: 1 + chance.below(2) }, () => chance.pick(STAGES));
  const ms = chance.pick([20, 400, 1_500]);
  return { n: 0, ms, stages: [...first, ...more], laps: chance.pick([0, 0, 1]) };
}

/** Signals the task with this id, or starts it, also again after its end. */
function signalOf(chance: Chance, id: string): (app: App) => Promise<unknown> {
  const input = workflowOf(chance, ["listens"]);
  return (app) => {
    const post = app.registry.get("post") as unknown as BaseTask<Post, unknown>;
    return post.signalOrStart(input, NOTE, id, { id });
  };
}

function changeOf(chance: Chance, id: string): (app: App) => Promise<unknown> {
  const signal = signalOf(chance, id);
  const resolved = chance.pick([id, `${id}/s0`]);
  return chance.pick<(app: App) => Promise<unknown>>([
    signal,
    signal,
    ({ tasks }) => tasks.cancel(id),
    ({ tasks }) => tasks.retry(id, { force: true }),
    ({ tasks }) => tasks.retry(id, { force: true }),
    ({ tasks }) => tasks.resolve(resolved, { result: null, force: true }),
  ]);
}
