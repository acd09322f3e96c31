/** This release and the previous one watch and write, also on the functions of older ones. */
import { expect, test } from "vitest";
import { openStore } from "../../../src/index.ts";
import { del, keyPresent, put } from "../../../src/store/part.ts";
import { FUNCTIONS_VERSION } from "../../../src/store/postgres/sql/install.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { putText } from "../../stores/postgres/support.ts";
import { followEvents, loggedEvents } from "../../stores/postgres/watching.ts";
import { startPostgres } from "../../support/postgres-server.ts";
import { PREVIOUS_RELEASE } from "../../support/releases.ts";
import { loadRelease } from "./load-release.ts";

const NO_TICKS = { tend: false };
const LISTENERS = "select from pg_stat_activity where query like 'listen%' and state = 'idle'";
/** Two of them look like lines of a hint. */
const TEXTS = ["Grüße", "\tready/a", "x\n\tready/a", "", "x".repeat(3_000)];

test.each([
  { creator: PREVIOUS_RELEASE, version: FUNCTIONS_VERSION, login: "admin@" },
  // These functions send hints without values, and the role cannot upgrade them.
  { creator: "0.6.0", version: 5, login: "shop:shop@" },
] as const)(
  "all watches get the events of the log, on functions $version",
  async ({ creator, version, login }) => {
    const [first, old] = [await loadRelease(creator), await loadRelease(PREVIOUS_RELEASE)];
    await using server = await startPostgres({ fsync: "off" });
    await (await first.openStore(server.url, NO_TICKS)).close();
    await server.sql(`create role shop login password 'shop'; grant usage on schema etask to shop;
    grant all on all tables in schema etask to shop`);
    const url = server.url.replace("admin@", login);
    await using before = await old.openStore(url, NO_TICKS);
    await using one = await openStore(url, NO_TICKS);
    await using other = await openStore(url, NO_TICKS);
    await using restarted = await old.openStore(url, NO_TICKS);
    expect(await server.sql("select etask.functions_version() v")).toEqual([{ v: version }]);
    const stores = [before, one, other, restarted];
    let after = await putText(one, "start");
    const range = prefixRange("ready/");
    const watches = stores.map((store) => followEvents(store, range, after));
    await expect.poll(() => server.sql(LISTENERS)).toHaveLength(stores.length);
    for (const writer of [one, before]) {
      for (const text of TEXTS) {
        const value = Buffer.from(text);
        await writer.commit([
          { guards: [], writes: [put("ready/a", value), put("ready/b", value)] },
        ]);
        await putText(writer, "task/a#state", text);
        await writer.commit([{ guards: [keyPresent("ready/b")], writes: [del("ready/b")] }]);
        const logged = await loggedEvents(server, "etask", range, after);
        expect(logged).toMatchObject([
          { entry: { value } },
          { entry: { value } },
          { type: "delete" },
        ]);
        for (const next of watches) expect(await next(3)).toEqual(logged);
        after += 3;
      }
    }
  },
);
