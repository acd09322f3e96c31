/** What older versions have stored comes to the same ends on PostgreSQL as in its folder. */
import { expect, test } from "vitest";
import { withinOn } from "../../features/cli/within.ts";
import { createHastyClock } from "../../stores/copy/hasty-clock.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { openFolder } from "../../support/program.ts";
import { STORES, workOff } from "./earlier-stores.ts";

const server = postgresForFile();

test.each(Object.entries(STORES))("copied store: %s comes to the same ends", async (_, stored) => {
  await using control = await openFolder();
  await using source = await openFolder();
  await Promise.all([stored.write(control.path), stored.write(source.path)]);
  const to = newStoreIn(server().url);
  const said = await withinOn(createHastyClock(), "store", "copy", `embedded:${source.path}`, to);
  expect(said).toMatchObject({ code: 0 });
  const [copied, kept] = await Promise.all([
    workOff(to, stored),
    workOff(`embedded:${control.path}`, stored),
  ]);
  expect(copied.ends).toMatchObject(stored.ends);
  expect(copied).toEqual(kept);
});
