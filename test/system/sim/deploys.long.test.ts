import { expect, test } from "vitest";
import type { Block, Query, Sleep, Statement, Work } from "../../../sim/deploys/program.ts";
import { runDeploys } from "../../../sim/deploys/run-deploys.ts";
import { builtWith } from "../../../sim/mutations/run-mutation.ts";
import { findingText } from "../../../sim/oracle/finding.ts";

/** In these, a sleep of one version stands before the work of the other. */
const HIDING_SEEDS = [98100434, 98101406, 98102875, 98302198, 98502649];
/** In these, an interrupted step with an undo becomes a map. */
const BEGUN_SEEDS = [98400521, 113937146];
/** In these, it matters that the end of a map is recorded later than that of its last task. */
const MAP_SEEDS = [150200072, 150200086];
const SEEDS = [
  ...Array.from({ length: 20 }, (_, index) => index + 1),
  ...HIDING_SEEDS,
  ...BEGUN_SEEDS,
];
const ENGINE = "src/worker/steps/engine";

// `npm run sim -- --deploys --seed N` shows all of a failure.
test("deploys: their rules hold in random worlds", async () => {
  let pauses = 0;
  for (const seed of [...SEEDS, ...MAP_SEEDS]) {
    const { findings, played } = await runDeploys(seed);
    expect(findings.map((finding) => `seed ${seed}: ${findingText(finding)}`)).toEqual([]);
    pauses += played?.get("pause for new work") ?? 0;
  }
  expect(pauses).toBeGreaterThan(0);
});

test("deploys: a sleep that was over at a pause for a wait does not hold up a rollback", async () => {
  const { findings } = await runDeploys(917400120, { aimed: true });
  expect(findings.map(findingText)).toEqual([]);
});

function step(name: string, more: Partial<Work> = {}): Work {
  return { is: "step", name, effect: name, ms: 0, hasUndo: false, fails: "never", ...more };
}

const charge = step("charge", { hasUndo: true });
const pay = step("pay", { effect: "charge" });
const night: Sleep = { is: "sleep", name: "night", ms: 2_000 };
const approval: Statement = { is: "sleep", name: "approval", ms: 2_000, takesSignal: true };
const prices = step("prices", { is: "map" });
const ship = step("ship");
const week: Sleep = { is: "sleep", name: "week", ms: 4_000 };
const query: Query = { is: "query", speed: "quick" };
const ORDER: Block = [charge, night, ship];

test("deploys: a step that is renamed and moved may leave an undo to each version", async () => {
  const nap: Statement = { is: "sleep", name: "nap", ms: 1_000 };
  const slowPay = { ...pay, ms: 2_000, hasUndo: true };
  const versions = [
    [charge, nap, ship],
    [nap, slowPay, ship],
  ] as const;
  const types = ["a", "b", "c"].map((name) => ({ name, versions, changes: 2 }));
  let left = 0;
  for (const seed of SEEDS) {
    const { findings, played } = await runDeploys(seed, { types });
    expect(findings.map((finding) => `seed ${seed}: ${findingText(finding)}`)).toEqual([]);
    left += played?.get("undos of both versions") ?? 0;
  }
  expect(left).toBeGreaterThan(0);
});

interface KnownBug {
  readonly name: string;
  readonly caughtBy: string;
  /** The old code. Default `ORDER`. */
  readonly old?: Block;
  /** The new code. Default: the old one. */
  readonly code?: Block;
  readonly file: string;
  readonly find: string;
  readonly replace: string;
}

test.each<KnownBug>([
  {
    name: "a removed step pauses a workflow that is past it",
    caughtBy: "D1",
    code: [night, ship],
    file: `${ENGINE}/divergence-path.ts`,
    find: "follows(work, this.#position) ? [this.#position] : []",
    replace: "[this.#position]",
  },
  {
    name: "an early return ends a workflow",
    caughtBy: "D2",
    code: [{ is: "return" }],
    file: `${ENGINE}/divergence.ts`,
    find: "if (returnedAt) yield",
    replace: "if (false) yield",
  },
  {
    name: "old code ignores a ctx.since",
    caughtBy: "D3",
    code: [{ is: "since", name: "bank", fresh: [pay], old: [charge] }, night, ship],
    file: `${ENGINE}/divergence.ts`,
    find: "if (skip) return describeSkip(workflow, skip);",
    replace: "if (skip && !missingSince(workflow, skip)) return describeSkip(workflow, skip);",
  },
  {
    name: "an early return skips a wait",
    caughtBy: "D2",
    old: [approval, night, ship],
    code: [{ is: "return" }],
    file: `${ENGINE}/divergence-records.ts`,
    find: "return this.all().filter((step) => hasPosition",
    replace: "return this.work().filter((step) => hasPosition",
  },
  {
    name: "reading a map's results hides an early return",
    caughtBy: "D2",
    old: [prices, ...ORDER],
    code: [prices, { is: "return" }],
    file: `${ENGINE}/own-reads.ts`,
    find: "if (isReacting) this",
    replace: "if (false) this",
  },
  {
    name: "a replay ignores an acceptance",
    caughtBy: "D7",
    code: [pay, night, ship],
    file: `${ENGINE}/divergence-accepted.ts`,
    find: 'if (left !== "skipped") return false;',
    replace: "return false;",
  },
  {
    name: "an acceptance covers a second change",
    caughtBy: "D7",
    old: [step("load"), ...ORDER],
    code: [step("fetch"), step("bill"), night, ship],
    file: `${ENGINE}/divergence-path.ts`,
    find: "follows(work, this.#resumedUpTo)",
    replace: "false",
  },
  {
    name: "an added step hides an undo",
    caughtBy: "D5",
    code: [step("audit"), ...ORDER],
    file: `${ENGINE}/divergence.ts`,
    find: "if (work) return describeSkip(workflow, { ...startOf(newStep), work });",
    replace: "",
  },
  {
    name: "time ends a pause",
    caughtBy: "D8",
    old: [charge, week, ship],
    code: [charge, ship],
    file: `${ENGINE}/divergence-records.ts`,
    find: "diverged.skipped.includes(key)",
    replace: "false",
  },
  {
    name: "a timeout lets changed code through",
    caughtBy: "D9",
    old: [charge, { ...week, takesSignal: true }, ship],
    code: [charge, ship],
    file: `${ENGINE}/divergence-records.ts`,
    find: 'record.kind === "signal") return true;',
    replace: "false) return true;",
  },
  {
    name: "a sleep that the clock guards pauses unchanged code",
    caughtBy: "D1",
    old: [charge, { ...night, isGuarded: true }, ship],
    file: `${ENGINE}/divergence-records.ts`,
    find: 'record.kind === "time" ? this.#isDue(record)',
    replace: 'record.kind === "time" ? false',
  },
  {
    name: "a query hides a rename",
    caughtBy: "D2",
    old: [query, ...ORDER],
    code: [query, pay, night, ship],
    file: `${ENGINE}/divergence.ts`,
    find: "? required : requiredOfAll",
    replace: "? requiredOfAll : requiredOfAll",
  },
  {
    name: "a query sees the workflow's own work",
    caughtBy: "D10",
    old: [{ ...query, returnsOn: { effect: "charge" } }, ...ORDER],
    file: `${ENGINE}/divergence.ts`,
    find: " || isUnconfirmed(workflow, step)",
    replace: "",
  },
  {
    name: "a return skips a child that is under way",
    caughtBy: "D10",
    old: [
      { ...query, returnsOn: "deletion" },
      { is: "all", branches: [[step("pack", { is: "child", ms: 4_000 })], [night]] },
    ],
    file: `${ENGINE}/own-effects.ts`,
    find: "?? Infinity) > confirmedUpTo(engine)",
    replace: "?? 0) > confirmedUpTo(engine)",
  },
  {
    name: "a workflow sleeps without a replay",
    caughtBy: "D11",
    old: [query, ...ORDER],
    file: `${ENGINE}/loop.ts`,
    find: "...sleep, ...replayNow,",
    replace: "...sleep,",
  },
  {
    name: "a deleted user pauses a workflow",
    caughtBy: "D1",
    old: [{ ...query, returnsOn: "deletion" }, ...ORDER],
    file: `${ENGINE}/divergence.ts`,
    find: "!step.mayBeLate || isUnconfirmed(workflow, step)",
    replace: "true",
  },
  {
    name: "skipped work gets no warning",
    caughtBy: "D6",
    old: [{ ...query, returnsOn: "deletion" }, ...ORDER],
    file: `${ENGINE}/divergence-report.ts`,
    find: "else if (!pathToReturn?.skips(work)) continue;",
    replace: "else continue;",
  },
  {
    name: "a query that has become slow pauses for ever",
    caughtBy: "I15",
    old: [
      {
        is: "all",
        branches: [
          [{ ...query, speed: "declines" }, step("load"), step("check"), night],
          [{ ...query, speed: "recovers" }, ship],
        ],
      },
    ],
    file: `${ENGINE}/divergence.ts`,
    find: "Math.min(pausedMs, SLOW_IO_MS_MAX)",
    replace: "0",
  },
])(
  "deploys: the simulation finds that $name",
  async ({ name, caughtBy, old = ORDER, code = old, ...edit }) => {
    const built = await builtWith({ name, edits: [edit] }, "sim/deploys/run-deploys.ts");
    const versions = [old, code] as const;
    const changes = code === old ? 0 : 1;
    const types = ["a", "b", "c"].map((type) => ({ name: type, versions, changes }));
    for (const seed of SEEDS) {
      const [found] = (await (built.runDeploys as typeof runDeploys)(seed, { types })).findings;
      if (!found) continue;
      expect(found.invariant, findingText(found)).toBe(caughtBy);
      expect((await runDeploys(seed, { types })).findings).toEqual([]);
      return;
    }
    expect.fail("No seed finds it.");
  },
);
