/**
 * `npm run bench -- features [--quick] [--store embedded|etcd|postgres] [--only WORD]
 * [--calls 200] [--callers 10] [--rounds N]`: what events, digests, webhooks and a paused type
 * cost on each store, beside a plain task. bench/README.md has the method.
 *
 * - `--only` keeps the plain task, and the rows that have this word.
 * - `--calls` is the size of a measurement, and `--callers` how many calls are under
 *   way at once. With one caller, the wall time is that of a call.
 * - Without `--rounds`, a store gets five rounds, or as many as let the run end within 4 minutes,
 *   and only the first has the cancels.
 * - `--quick` runs one round of 100 calls, with 500 tasks to cancel and 1,000 paused ones.
 */
import { readOptions } from "../test/support/program-options.ts";
import { type Figures, measure } from "./features/measurement.ts";
import { pgBossVariants } from "./features/pg-boss.ts";
import { tableOf } from "./features/table.ts";
import { etaskVariants, fillWithPaused, type Sizes, type Variant } from "./features/variants.ts";
import type { Servers } from "./peers/contender.ts";
import { etaskContenders } from "./peers/contenders/etask.ts";
import { clearPostgres } from "./peers/servers/postgres.ts";

/** The slowest is last, and gets the time that the others have left. */
const STORES = ["embedded", "etcd", "postgres"];
const RUN_MS_MAX = 220_000;
const SMALL = { calls: 100, cancelled: 500, paused: 1_000 };
const WARM_UP = { ...SMALL, calls: 40, callers: 3 };
const FULL = { calls: 200, cancelled: 10_000, paused: 100_000 };

const { values, number, oneOf } = readOptions(import.meta.url, {
  quick: { type: "boolean", default: false },
  store: { type: "string" },
  only: { type: "string", default: "" },
  calls: { type: "string" },
  callers: { type: "string", default: "10" },
  rounds: { type: "string" },
});
const sizes: Sizes = {
  ...(values.quick ? SMALL : FULL),
  ...(values.calls && { calls: number("calls", 100, 100_000) }),
  callers: number("callers", 1, 100),
};
const rounds = values.rounds ? number("rounds", 1, 100) : values.quick ? 1 : 5;

/** The plain task, which every table needs, and the rows of `--only`. */
function variantsFor(store: string): Variant[] {
  const all = [...etaskVariants(sizes), ...pgBossVariants()];
  return all
    .filter(({ name }, index) => index === 0 || name.includes(values.only))
    .filter(({ needsPostgres }) => !needsPostgres || store === "postgres");
}

/** After the first round, it begins none that would end after `deadline`. */
async function compare(store: string, start: () => Promise<Servers>, deadline: number) {
  const variants = variantsFor(store);
  await using usual = await start();
  await using crowded = variants.some((each) => each.isBesidePaused) ? await start() : undefined;
  if (crowded) await fillWithPaused(`${crowded.connection.url}`, sizes.paused);
  const measureOne = (variant: Variant, size: Sizes) =>
    measure(variant, (variant.isBesidePaused && crowded) || usual, size);
  if (!values.quick) {
    for (const variant of variants) await measureOne(variant, WARM_UP);
  }
  const figures = new Map(variants.map((variant) => [variant, [] as Figures[]]));
  const repeated = variants.filter(({ isLong }) => !isLong || values.rounds);
  let done = 0;
  while (done < rounds) {
    await Promise.all([usual.maintain?.(), crowded?.maintain?.()]);
    const turns = done === 0 ? variants : repeated;
    const first = Math.floor((done * turns.length) / rounds);
    let nextRoundMs = 0;
    for (const variant of [...turns.slice(first), ...turns.slice(0, first)]) {
      const from = performance.now();
      figures.get(variant)?.push(await measureOne(variant, sizes));
      if (!variant.isLong) nextRoundMs += performance.now() - from;
    }
    done += 1;
    if (!values.rounds && performance.now() + nextRoundMs > deadline) break;
  }
  console.log(`\n${store}; rounds: ${done}, callers: ${sizes.callers}\n\n${tableOf(figures)}`);
}

try {
  const stores = values.store ? [oneOf("store", STORES)] : STORES;
  for (const [index, store] of stores.entries()) {
    const deadline = (RUN_MS_MAX * (index + 1)) / stores.length;
    const contender = etaskContenders.find(({ name }) => name === `etask-${store}`);
    const missing = await contender?.missing();
    if (missing) console.log(`${store} is skipped: ${missing}`);
    else if (contender) await compare(store, contender.start, deadline);
  }
} finally {
  await clearPostgres();
}
