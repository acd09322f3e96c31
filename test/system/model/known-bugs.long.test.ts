/** Shows that the comparison with the model would notice if the engine broke a rule. */

import { isDeepStrictEqual } from "node:util";
import { beforeAll, expect, test } from "vitest";
import { builtWith } from "../../../sim/mutations/run-mutation.ts";
import type { Verdict } from "./check.ts";
import { KNOWN_BUGS, type KnownBug } from "./known-bugs.ts";

type Checks = typeof import("./check.ts");

async function checksWith(name: string, edits: KnownBug["edits"]): Promise<Checks> {
  return (await builtWith({ name, edits }, "test/system/model/check.ts")) as Checks;
}

async function play({ check, checkProgram }: Checks, { bug, shownBy }: KnownBug) {
  if ("program" in shownBy) return [await checkProgram(bug, shownBy.program, shownBy.setting)];
  const verdicts: Verdict[] = [];
  for (const seed of shownBy.seeds) verdicts.push(await check(seed, shownBy.mode));
  return verdicts;
}

let sound: Checks;

beforeAll(async () => {
  sound = await checksWith("no bug", []);
});

/** Some bugs are shown by the same programs, which need only one run without a bug. */
const CONTROLS = KNOWN_BUGS.filter(
  (known) => known === KNOWN_BUGS.find(({ shownBy }) => isDeepStrictEqual(shownBy, known.shownBy)),
);

for (const known of CONTROLS) {
  test(`model: finds nothing without the bug that ${known.bug}`, async () => {
    for (const { kind, report } of await play(sound, known))
      expect(known.rule === 19 ? ["same", "refused"] : ["same"], report()).toContain(kind);
  });
}

for (const known of KNOWN_BUGS) {
  test(`model: finds it if ${known.bug} (rule ${known.rule})`, async () => {
    const verdicts = await play(await checksWith(known.bug, known.edits), known);
    expect(verdicts.map(({ kind }) => kind)).toContain("different");
  });
}
