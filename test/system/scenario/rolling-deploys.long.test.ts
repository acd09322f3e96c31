import { expect, test } from "vitest";
import { createApp, type TaskHandle } from "../../../src/index.ts";
import { compiledProgram } from "../../support/compiled-program.ts";
import { extent } from "../../support/extent.ts";
import { HANG_MS } from "../../support/hang.ts";
import { openFolder, Program } from "../../support/program.ts";

const ORDERS = 1_000;
/** Each new worker starts before an old one stops. */
const WORKERS = extent(1, 2);
/** The other orders are placed during the deploys. */
const FIRST_ORDERS = extent(450, 250);
/** The releases after "1". Those with a suffix have a bug; see `order-worker.ts`. */
const DEPLOYS = ["2", "2-renamed", "2", "3", "2", "3", "3-throws", "3", "3-child", "4"];
const LONG_WAIT = { timeout: 300_000 };

const isBad = (release: string) => release.includes("-");

/** Worker processes, the oldest first. */
class Fleet implements AsyncDisposable {
  readonly live: { release: string; program: Program }[] = [];
  readonly #all: Program[] = [];
  readonly #path = compiledProgram(new URL("./order-worker.ts", import.meta.url));

  async start(store: string, release: string): Promise<void> {
    // The optimizing compilers would cost these short-lived processes more than they save.
    const program = new Program(["--max-opt=1", this.#path, store, release]);
    this.#all.push(program);
    this.live.push({ release, program });
    await program.line(/^started$/);
  }

  async stopOldest(): Promise<void> {
    const program = this.live.shift()?.program;
    program?.signal("SIGTERM");
    expect(await program?.ended, program?.text).toBe(0);
  }

  /** The sorted numbers of the orders that have had an effect, once for each time. */
  ordersWith(effect: string): number[] {
    return this.#all
      .flatMap(({ lines }) => lines.filter((line) => line.startsWith(`${effect} `)))
      .map((line) => Number(line.slice(effect.length)))
      .sort((a, b) => a - b);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const program of this.#all) await program[Symbol.asyncDispose]();
  }
}

test("1,000 strict orders are charged and shipped once through ten deploys and rollbacks", {
  timeout: 3 * HANG_MS,
}, async () => {
  await using folder = await openFolder();
  const store = `embedded:${folder.path}/store`;
  await using app = await createApp({ store, tasks: [], logger: false });
  await using fleet = new Fleet();
  const orders: TaskHandle[] = [];
  const unpacked: TaskHandle[] = [];
  const place = async (count: number) => {
    const ids = Array.from({ length: count }, (_, index) => orders.length + index);
    const placed = await Promise.all(ids.map((id) => app.tasks.enqueue("order", id)));
    orders.push(...placed);
    unpacked.push(...placed);
    await expect
      .poll(() => new Set(fleet.ordersWith("charge")).size, LONG_WAIT)
      .toBe(orders.length);
  };
  // The newest first, so that old code meets new histories.
  const pack = (count: number) =>
    Promise.all(unpacked.splice(-count).map(({ id }) => app.tasks.signal(id, "packed", undefined)));
  const traffic = async () => {
    // An order that begins on bad code has no history that could protect it.
    if (!fleet.live.some(({ release }) => isBad(release))) await place(50);
    await pack(30);
  };

  for (let index = 0; index < WORKERS; index++) await fleet.start(store, "1");
  await place(FIRST_ORDERS);
  for (const release of DEPLOYS) {
    for (let index = 0; index < WORKERS; index++) {
      await fleet.start(store, release);
      await traffic();
      await fleet.stopOldest();
    }
    await traffic();
    if (!isBad(release)) continue;
    const reactions = fleet.live.map(({ program }) => program.line(/^(paused|charge|refund|ship)/));
    expect((await Promise.any(reactions))[0], release).toBe("paused");
  }
  await pack(ORDERS);

  const ends = await Promise.all(orders.map((order) => order.settle(LONG_WAIT)));
  while (fleet.live.length > 0) await fleet.stopOldest();
  expect(ends.filter(({ state }) => state !== "succeeded")).toEqual([]);
  const eachOnce = Array.from({ length: ORDERS }, (_, id) => id);
  expect(fleet.ordersWith("charge")).toEqual(eachOnce);
  expect(fleet.ordersWith("ship")).toEqual(eachOnce);
  expect(fleet.ordersWith("refund")).toEqual([]);
});
