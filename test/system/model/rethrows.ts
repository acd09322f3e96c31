/**
 * Retries and resolves random workflows that run steps in a `catch` or `finally`, and then throw
 * again. Their steps share a few names, and each returns its own label. So a use that gets another
 * label has got the record of another use, which must never happen after an unforced retry.
 *
 *     node test/system/model/run.ts --rethrows --seed 1 --runs 300
 */
import { isEtaskError } from "../../../src/base/errors.ts";
import { defineTask, type TaskContext } from "../../../src/index.ts";
import { createSeededRandom } from "../../../src/testing/seeded-random.ts";
import { createWorld } from "../../support/world.ts";

const NAMES = ["mail", "mail", "mail", "log"];
const ROUNDS = 4;
const RUN_MS = 60_000;

interface Use {
  readonly kind: "step" | "child";
  readonly label: string;
  readonly name: string;
}

/** `timeout` is a wait for a signal, whose handler runs if none comes. */
interface Guarded {
  readonly kind: "catch" | "catch after I/O" | "finally" | "timeout";
  readonly risky: Use;
  readonly handler: readonly Use[];
}

type Program = readonly (Use | Guarded)[];
type Choose = <const T>(choices: readonly T[]) => T;

/** What one seed has done. */
export interface Rethrows {
  readonly violations: string[];
  /** How many retries and resolves were refused, and how many went ahead without `force`. */
  refused: number;
  unforced: number;
  readonly report: string[];
}

function generate(pick: Choose): Program {
  let count = 0;
  const usualKind = pick(["step", "child"]);
  const use = (isShared: boolean): Use => {
    const label = `u${++count}`;
    const kind = pick([usualKind, usualKind, "step", "child"]);
    return { kind, label, name: isShared ? `${pick(NAMES)}-${kind}` : label };
  };
  const some = (lengths: readonly number[]) =>
    Array.from({ length: pick(lengths) }, () => use(pick([true, true, false])));
  const guarded = (): Guarded => {
    const kind = pick(["catch", "catch", "catch after I/O", "finally", "timeout"]);
    return { kind, risky: use(false), handler: some([0, 1, 1, 2]) };
  };
  const blocks = Array.from({ length: pick([1, 1, 2]) }, () => [guarded(), ...some([1, 2])]);
  return [...some([0, 0, 0, 1]), ...blocks.flat()];
}

/** What the workflow reads and writes outside of etask. */
interface Outside {
  /** The labels of the uses that fail, and of the waits that get no signal. */
  readonly broken: Set<string>;
  readonly swaps: Set<string>;
  io(): Promise<void>;
}

function defineFlow(program: Program, { broken, swaps, io }: Outside) {
  const work = (label: string) => {
    if (broken.has(label)) throw new Error("Refused.");
    return label;
  };
  const job = defineTask({ name: "job", run: work });
  const request = async (ctx: TaskContext, { kind, label, name }: Use) => {
    const got = await (kind === "step"
      ? ctx.step(name, () => work(label))
      : ctx.run(job, label, { as: name }));
    if (got !== label) swaps.add(`${label} has got the record of ${got}`);
  };
  const guard = async (ctx: TaskContext, { kind, risky, handler }: Guarded) => {
    const handle = async () => {
      for (const use of handler) await request(ctx, use);
    };
    if (kind === "finally") return request(ctx, risky).finally(handle);
    if (kind === "timeout") {
      if (await ctx.waitFor({ name: risky.name }, { timeout: "1s" })) return;
      await handle();
      throw new Error("No answer.");
    }
    await request(ctx, risky).catch(async (error) => {
      if (kind === "catch after I/O") await io();
      await handle();
      throw error;
    });
  };
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      for (const node of program) await ("risky" in node ? guard(ctx, node) : request(ctx, node));
    },
  });
  return { job, flow };
}

/** Plays the program of a seed. Each round may mend the failure, and then retries or resolves. */
export async function playRethrows(seed: number): Promise<Rethrows> {
  const { next } = createSeededRandom(seed);
  const pick: Choose = (choices) => choices[Math.floor(next() * choices.length)] as never;
  const program = generate(pick);
  const guards = program.filter((node) => "risky" in node);
  await using world = createWorld();
  const [broken, swaps] = [new Set(guards.map(({ risky }) => risky.label)), new Set<string>()];
  const { job, flow } = defineFlow(program, { broken, swaps, io: () => world.clock.sleep(5) });
  const app = await world.app([job, flow]);
  await world.drive(app.createWorker().start());
  const { id } = await world.drive(flow.delay(undefined));
  const report = [`seed ${seed}`, ...program.map((node) => JSON.stringify(node))];
  const result: Rethrows = { violations: [], refused: 0, unforced: 0, report };
  await world.clock.advance(RUN_MS);

  for (let round = 0; round < ROUNDS; round += 1) {
    const before = await world.drive(app.tasks.get(id));
    const cause = guards.find(({ risky }) => broken.has(risky.label));
    if (before?.state !== "failed" || !cause) break;
    const { label, name } = cause.risky;
    const isWait = cause.kind === "timeout";
    const mends = pick([true, true, false]);
    const from = pick([undefined, undefined, name, cause.handler[0]?.name]);
    const resolves = mends && pick([true, false, false]);
    const choice = { ...(from && { from }), ...(isWait && !resolves && { rerun: [name] }) };
    // A retry that fails in the same way is forced: the next one must still be refused.
    const options = { ...choice, force: !mends };
    const call = resolves
      ? app.tasks.resolve(id, { ...options, step: name, result: label })
      : app.tasks.retry(id, options);
    const error = await world.drive<unknown>(call).then(() => undefined, codeOf);
    report.push(`${resolves ? "resolve" : "retry"} ${JSON.stringify(options)}: ${error ?? "done"}`);
    if (error === "RETRY_REFUSED") result.refused += 1;
    if (error) {
      const after = await world.drive(app.tasks.get(id));
      if (after?.revision !== before.revision) result.violations.push("a refusal has changed it");
      continue;
    }
    if (mends) broken.delete(label);
    if (mends && isWait && !resolves) await world.drive(app.tasks.signal(id, name, label));
    swaps.clear();
    await world.clock.advance(RUN_MS);
    if (!options.force) result.unforced += 1;
    if (!options.force) result.violations.push(...swaps);
  }
  return result;
}

function codeOf(error: unknown): string {
  if (isEtaskError(error)) return error.code;
  throw error;
}

/** Plays `runs` seeds, and returns the sums. `report` has only the programs with violations. */
export async function playManyRethrows(seed: number, runs: number): Promise<Rethrows> {
  const all: Rethrows = { violations: [], refused: 0, unforced: 0, report: [] };
  for (let each = seed; each < seed + runs; each += 1) {
    const { violations, refused, unforced, report } = await playRethrows(each);
    all.refused += refused;
    all.unforced += unforced;
    all.violations.push(...violations);
    if (violations.length > 0) all.report.push(...report, ...violations, "");
  }
  return all;
}
