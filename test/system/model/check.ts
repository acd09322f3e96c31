/** Plays the program of one seed in one mode on both sides, and compares. */

import { createSeededRandom } from "../../../src/testing/seeded-random.ts";
import { checkPlan } from "./check-plan.ts";
import { compare, lineText } from "./compare.ts";
import { generate, type Shares } from "./generate.ts";
import { type Observation, playEngine, type Setting } from "./play-engine.ts";
import { type Course, type Prediction, playModel } from "./play-model.ts";
import { type Program, textOf } from "./program.ts";

/** The modes for rules 1 to 10: what happens to a workflow. */
const FATES = ["long", "awake", "asleep", "stop", "cancel", "downtime", "crash", "retry"] as const;
type Fated = (typeof FATES)[number];

const TWISTS = [...FATES, "totalTimeout", "cancel and retry", "retry from", "deploy"] as const;
type Twist = (typeof TWISTS)[number] | "bad deploy" | "retry with input";

const SOME: Shares = { undo: 0.25, again: 0.15, since: 0.05, ask: 0.08 };

/**
 * The modes for rules 11 to 14. Each uses all their features, and one of them most. In `hurry` and
 * `input`, a new run mostly begins without a pause, while tasks of the old one are still stopping.
 * Only `dates` has sleeps and waits that end at dates.
 */
const FEATURES = {
  undo: { shares: { ...SOME, undo: 0.7 }, fates: [...TWISTS, "cancel", "retry"] },
  again: { shares: { ...SOME, again: 1 }, fates: TWISTS },
  from: { shares: SOME, fates: ["retry from"] },
  deploy: { shares: { ...SOME, since: 0.4 }, fates: ["deploy"] },
  ask: { shares: { ...SOME, ask: 0.45 }, fates: TWISTS },
  rollback: { shares: { ...SOME, undo: 0.5 }, fates: ["bad deploy"] },
  hurry: {
    shares: { ...SOME, undo: 0.6, again: 0.25 },
    fates: ["retry", "cancel and retry", "cancel and retry", "retry from", "long"],
  },
  input: { shares: { ...SOME, undo: 0.5, ask: 0.15 }, fates: ["retry with input"] },
  dates: { shares: SOME, fates: [...FATES, "downtime", "downtime", "downtime", "downtime"] },
} as const satisfies Record<string, { shares: Shares; fates: readonly Twist[] }>;
type Feature = keyof typeof FEATURES;

export type Mode = Fated | Feature;
export const FEATURE_MODES = Object.keys(FEATURES) as Feature[];
export const MODES: readonly Mode[] = [...FATES, ...FEATURE_MODES];

const HOUR_MS = 3_600_000;
/** How long the engine is watched after the last thing that the model expects. */
const AFTERMATH_MS = 300;

export interface Verdict {
  /**
   * `unfit`: the mode does not apply, as a retry to a program that does not fail.
   * `refused`: it is the same until the engine rightly refuses a repeated name.
   */
  readonly kind: "same" | "different" | "unjudged" | "refused" | "unfit";
  /** Why it is `unjudged`: it is the same until the model cannot say what must happen. */
  readonly reason?: string | undefined;
  /** The seed, the mode, the program and the differences; `full` adds both traces. */
  report(full?: boolean): string;
}

const picker =
  (next: () => number) =>
  <const T>(choices: readonly T[]) =>
    choices[Math.floor(next() * choices.length)] as T;

function settingOf(mode: Fated, calm: Prediction, next: () => number): Setting | undefined {
  const pick = picker(next);
  const awake = pick([0, 5_000, 5_000]);
  const end = calm.lines.find(({ what }) => what === "outcome")?.at ?? calm.lastAt;
  const anywhere = 1 + Math.floor(next() * end);
  switch (mode) {
    case "long":
      return { awake: HOUR_MS };
    case "awake":
      return { awake: 5_000 };
    case "asleep":
      return { awake: 0 };
    case "stop":
      return { awake, stopAt: anywhere };
    case "cancel":
      return { awake, cancelAt: anywhere };
    case "downtime":
      return { awake, downtime: { from: anywhere, until: anywhere + pick([300, 2_000, 6_000]) } };
    case "crash": {
      const from = pick([0, ...calm.lines.map(({ at }) => at).filter((at) => at <= end)]);
      return { awake, crash: { from, skip: pick([0, 0, 1, 2]), at: pick(["before", "after"]) } };
    }
    case "retry":
      if (calm.state !== "failed") return undefined;
      return { awake, retryAt: calm.lastAt + pick([300, 700, 2_000]) };
  }
}

interface Case {
  readonly program: Program;
  readonly setting: Setting | undefined;
}

async function caseOfFate(seed: number, mode: Fated): Promise<Case> {
  const random = createSeededRandom(seed * FATES.length + FATES.indexOf(mode));
  // A replay repeats plain waits, so where there are replays they must not decide anything.
  const plain =
    mode !== "cancel" && mode !== "retry" && random.next() < (mode === "long" ? 0.5 : 0.1);
  const timed = !plain || mode === "long";
  const program = generate(random, { plain, timed, failing: mode === "retry" });
  return { program, setting: settingOf(mode, await playModel(program), random.next) };
}

/** The setting for a mode of rules 11 to 14. */
async function twistOf(
  fate: Twist,
  program: Program,
  next: () => number,
): Promise<Setting | undefined> {
  const pick = picker(next);
  const play = (setting = {}) => playModel(program, setting);
  const calm = await play();
  const { awake, cancelAt } = settingOf("cancel", calm, next) as Required<Setting>;
  switch (fate) {
    case "totalTimeout":
      return { awake, totalTimeout: Math.max(1_000, cancelAt) };
    case "cancel and retry": {
      const { state, lastAt } = await play({ cancelAt });
      const retryAt = Math.max(cancelAt, lastAt) + pick([700, 2_000]);
      return state === "succeeded" ? undefined : { awake, cancelAt, retryAt };
    }
    case "retry from": {
      const [retryAt, from] = [calm.lastAt + pick([700, 2_000]), pick(calm.retryPoints)];
      return calm.state === "waiting" || !from ? undefined : { awake, retryAt, from };
    }
    case "retry with input":
      return {
        awake,
        ...(pick([true, false]) && { cancelAt }),
        retryAt: calm.lastAt,
        input: "new",
      };
    case "deploy":
      return { ...(settingOf("downtime", calm, next) as Setting), deploys: true as const };
    case "bad deploy": {
      const setting = settingOf("downtime", calm, next) as Setting;
      // Which steps have been passed depends on the order of the engine.
      const rehearsal = await playEngine(program, setting, async () => setting.downtime?.from ?? 0);
      const { pausePoints } = await playModel(program, setting, rehearsal);
      const allPause = pausePoints.length > 0 && pausePoints.every(({ length }) => length > 0);
      return allPause ? { ...setting, breaksAt: pausePoints.map(pick) } : undefined;
    }
    default:
      return settingOf(fate, calm, next);
  }
}

async function caseOfFeature(seed: number, mode: Feature): Promise<Case> {
  const random = createSeededRandom(seed + (FEATURE_MODES.indexOf(mode) + 1) * 2 ** 28);
  const { shares, fates } = FEATURES[mode];
  const fate = picker(random.next)<Twist>(fates);
  // The rules do not say how long work may ignore a `totalTimeout`.
  const failing = fate.includes("retry") || fate === "totalTimeout";
  const lingering = mode === "hurry" || mode === "input";
  const dates = mode === "dates";
  const program = generate(random, {
    plain: false,
    timed: true,
    failing,
    lingering,
    dates,
    shares,
  });
  const setting = await twistOf(fate, program, random.next);
  const hurries = lingering && setting?.retryAt !== undefined && random.next() < 0.8;
  return { program, setting: hurries ? { ...setting, retryAt: 0 } : setting };
}

const isFeature = (mode: Mode): mode is Feature => mode in FEATURES;

export const caseOf = (seed: number, mode: Mode): Promise<Case> =>
  isFeature(mode) ? caseOfFeature(seed, mode) : caseOfFate(seed, mode);

/** The setting in which a seed's program repeats its names, and is then retried several times. */
export function repeating(seed: number): Partial<Setting> {
  return { repeats: seed % 3 === 0 ? "all" : "kind", sequel: seed };
}

export async function check(
  seed: number,
  mode: Mode,
  more: Partial<Setting> = {},
): Promise<Verdict> {
  const { program, setting } = await caseOf(seed, mode);
  const title = `seed ${seed}, mode ${mode}`;
  if (setting) return checkProgram(title, program, { ...setting, ...more });
  return { kind: "unfit", report: () => `${title}\n${textOf(program)}\nIt cannot be retried.` };
}

/** Plays a given program on both sides, and compares. */
export async function checkProgram(
  title: string,
  program: Program,
  setting: Setting,
): Promise<Verdict> {
  const head = `${title}, ${JSON.stringify(setting)}\n${textOf(program)}`;
  const engine = await observe(program, setting).catch((cause) => {
    throw new Error(`The engine could not play ${head}`, { cause });
  });
  return judge(head, program, setting, engine);
}

const follow = (program: Program, setting: Setting, course?: Course) =>
  program.timed ? playModel(program, setting, course) : playModel(program);

/** Watches the engine until a while after the last thing that the model expects of it. */
export function observe(program: Program, setting: Setting): Promise<Observation> {
  let isFirst = true;
  return playEngine(program, setting, async (course) => {
    const { lastAt } = await follow(program, setting, isFirst ? undefined : course);
    isFirst = false;
    return lastAt + AFTERMATH_MS;
  });
}

export async function judge(
  head: string,
  program: Program,
  setting: Setting,
  engine: Observation,
): Promise<Verdict> {
  const model = await follow(program, setting, engine);
  // Without times, the traces cannot be cut at a refusal.
  const { unjudged = engine.refusal && { ...engine.refusal, at: 0 } } = model;
  const judged = ({ lines }: Prediction | Observation) =>
    lines.filter(({ at, seenAt = at }) => !unjudged || seenAt < unjudged.at);
  // For a program that is not timed, a downtime is no more than a crash.
  const downAt = program.timed ? undefined : setting.downtime?.from;
  const crashAt = setting.crash ? engine.gap?.from : downAt;
  // Another input repeats all laps, and a plan knows only the last one.
  const plan = setting.input && program.laps ? undefined : engine.plan;
  const differences = [
    ...engine.divergences,
    ...engine.misnumbered,
    ...model.violations,
    ...compare(judged(model), judged(engine), { timed: program.timed, crashAt }),
    ...(plan && !engine.refusal ? checkPlan(program, engine.lines, plan) : []),
  ];
  const record = engine.record.map(({ at, order, key }) => `${at} ms, no. ${order}: ${key}`);
  const section = (name: string, lines: readonly string[]) => [name, ...lines].join("\n  ");
  const cut = unjudged?.reason === engine.refusal?.reason ? "refused" : "unjudged";
  return {
    kind: differences.length > 0 ? "different" : unjudged ? cut : "same",
    reason: unjudged?.reason,
    report: (full) =>
      [
        head,
        ...(engine.gap ? [`The worker left: ${JSON.stringify(engine.gap)}`] : []),
        ...(full ? [section("Model:", model.lines.map(lineText))] : []),
        ...(full ? [section("Engine:", engine.lines.map(lineText))] : []),
        ...(full ? [section("Record:", record)] : []),
        ...(unjudged ? [`Unjudged from ${unjudged.at} ms on: ${unjudged.reason}`] : []),
        section(differences.length > 0 ? "Differences:" : "No differences.", differences),
      ].join("\n"),
  };
}

/** The most programs that may stay unjudged. */
export const UNJUDGED_SHARE_MAX = 0.05;

export interface Tally {
  same: number;
  different: number;
  unjudged: number;
  refused: number;
  /** How many have stayed unjudged for each reason. */
  readonly reasons: Map<string, number>;
}

/** Plays `runs` programs from `seed` on. One that does not fit the mode gives way to the next. */
export async function checkMany(
  seed: number,
  runs: number,
  mode: Mode,
  onPlayed: (verdict: Verdict) => void,
  more: (seed: number) => Partial<Setting> = () => ({}),
): Promise<Tally> {
  const tally: Tally = { same: 0, different: 0, unjudged: 0, refused: 0, reasons: new Map() };
  for (
    let next = seed;
    tally.same + tally.different + tally.unjudged + tally.refused < runs;
    next++
  ) {
    if (next - seed > 20 * runs + 20) throw new Error(`Hardly any program fits the mode ${mode}.`);
    const verdict = await check(next, mode, more(next));
    const { kind, reason = "" } = verdict;
    if (kind === "unfit") continue;
    tally[kind] += 1;
    if (kind === "unjudged") tally.reasons.set(reason, (tally.reasons.get(reason) ?? 0) + 1);
    onPlayed(verdict);
  }
  return tally;
}
