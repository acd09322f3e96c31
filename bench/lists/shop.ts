/** The work of a shop, with which etask and pg-boss are filled alike. */
import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";

/** The shares of the tasks. Each workflow adds a child. */
export const MIX = {
  mails: 0.4,
  mixed: 0.25,
  failed: 0.05,
  pending: 0.15,
  delayed: 0.1,
  workflows: 0.025,
};

/** The store of BullMQ's API has a quarter of the size. */
export const JOBS_PER_TASK = 0.25;
/** The multiples of this size have a whole number of each share in each round. */
export const SIZE_STEP = 4_000;
/** How long delayed tasks wait, and ended ones are kept. */
export const DELAY_MS = 5 * 86_400_000;
/** The tasks of one call, or of concurrent calls. */
export const CHUNK = 1_000;

const ROUNDS = 20;
const RARE_TASKS = 100;
const POLL_MS = 5;
const LARGE_EVERY = 50;
const LARGE_TEXT = randomBytes(15_000).toString("base64");

const MIXED_NAMES = Array.from({ length: 20 }, (_, index) => `image.format${index}`);

/** The queue of each name. Nobody works on `bulk` and `spare`. */
export const QUEUES = {
  ...Object.fromEntries(MIXED_NAMES.map((name) => [name, "media"])),
  "image.restore": "media",
  "mail.send": "mail",
  "mail.remind": "mail",
  "order.place": "default",
  "card.charge": "default",
  "audit.export": "default",
  "page.crawl": "bulk",
  "page.preview": "bulk",
  "cache.warm": "spare",
};

/** What becomes of a task. */
export type Fate = "succeeded" | "failed" | "pending" | "delayed";

/** The input of a task, which tells its handler whether to fail. */
export interface Input {
  readonly fate: Fate;
  readonly to: string;
  readonly text?: string;
}

/** Enqueues a task of each name, in this order. Resolves to their ids once they have this fate. */
export type Add = (names: readonly string[], fate: Fate) => Promise<string[]>;

/** The ids that the lists must find. */
export interface Filled {
  readonly rare: readonly string[];
  readonly rareInMixed: readonly string[];
  readonly since: Date;
  readonly failures: readonly string[];
  readonly newest: readonly string[];
}

/** Adds `size` tasks in rounds, so that all kinds are spread over time, and about 200 to find. */
export async function fillShop(size: number, add: Add): Promise<Filled> {
  const count = (share: keyof typeof MIX) => Math.round((size * MIX[share]) / ROUNDS);
  const rare: string[] = [];
  const rareInMixed: string[] = [];
  const mixed = mixedNames(count("mixed"));
  for (let round = 0; round < ROUNDS; round += 1) {
    await add(times(count("mails"), "mail.send"), "succeeded");
    await add(times(count("failed"), "mail.send"), "failed");
    await add(times(count("pending"), "page.crawl"), "pending");
    await add(times(count("delayed"), "mail.remind"), "delayed");
    await add(times(count("workflows"), "order.place"), "succeeded");
    rare.push(...(await add(times(RARE_TASKS / ROUNDS, "audit.export"), "succeeded")));
    const ids = await add(mixed, "succeeded");
    rareInMixed.push(...ids.filter((_, index) => mixed[index] === "image.restore"));
  }
  const since = await laterMoment();
  const failures = await add(times(3, "mail.send"), "failed");
  await laterMoment();
  const newest = await add(times(100, "mail.send"), "succeeded");
  return { rare, rareInMixed, since, failures, newest };
}

/** The 20 names take turns, so each commit has several. The rare one is spread among them. */
function mixedNames(count: number): readonly string[] {
  const rareEvery = count / (RARE_TASKS / ROUNDS);
  return Array.from({ length: count }, (_, index) =>
    index % rareEvery === 1 ? "image.restore" : (MIXED_NAMES[index % MIXED_NAMES.length] ?? ""),
  );
}

let inputs = 0;

/** The next input. One in 50 has 20 kB. */
export function inputOf(fate: Fate): Input {
  inputs += 1;
  const to = `customer${inputs}@example.com`;
  return inputs % LARGE_EVERY === 0 ? { fate, to, text: LARGE_TEXT } : { fate, to };
}

/** The handler of all tasks but workflows. */
export function handle({ fate, to }: Input): { readonly to: string } {
  if (fate === "failed") throw new Error(`${to} was refused.`);
  return { to };
}

/** Whether a worker runs the tasks of this fate. */
export function isEnd(fate: string): fate is "succeeded" | "failed" {
  return fate === "succeeded" || fate === "failed";
}

/** So many copies of a name. */
export function times(count: number, name: string): readonly string[] {
  return new Array(count).fill(name);
}

/** Calls `act` for one chunk of the names after the other, and joins the ids that it returns. */
export async function inChunks(
  names: readonly string[],
  act: (chunk: readonly string[]) => Promise<readonly string[]>,
): Promise<string[]> {
  const ids: string[] = [];
  for (let from = 0; from < names.length; from += CHUNK) {
    ids.push(...(await act(names.slice(from, from + CHUNK))));
  }
  return ids;
}

/** Polls. The time limit of the whole fill bounds it. */
export async function until(holds: () => boolean): Promise<void> {
  while (!holds()) await sleep(POLL_MS);
}

/** A time that no earlier or later change of a task shares. */
export async function laterMoment(): Promise<Date> {
  await sleep(POLL_MS);
  const moment = new Date();
  await sleep(POLL_MS);
  return moment;
}
