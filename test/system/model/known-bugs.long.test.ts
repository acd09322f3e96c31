/** Shows that the comparison with the model would notice if the engine broke a rule. */

import { beforeAll, expect, test } from "vitest";
import type { Verdict } from "./check.ts";
import { type Checks, checksWith } from "./edited-engine.ts";
import { KNOWN_BUGS, type KnownBug } from "./known-bugs.ts";

async function play({ check, checkProgram }: Checks, { bug, shownBy }: KnownBug) {
  if ("program" in shownBy) return [await checkProgram(bug, shownBy.program, shownBy.setting)];
  const verdicts: Verdict[] = [];
  for (const seed of shownBy.seeds) verdicts.push(await check(seed, shownBy.mode));
  return verdicts;
}

let sound: Checks;

beforeAll(async () => {
  sound = await checksWith([]);
});

for (const known of KNOWN_BUGS) {
  test(`model: finds it if ${known.bug} (rule ${known.rule})`, async () => {
    for (const { kind, report } of await play(sound, known)) expect(kind, report()).toBe("same");
    const kinds = (await play(await checksWith(known.edits), known)).map(({ kind }) => kind);
    expect(kinds).toContain("different");
  });
}
