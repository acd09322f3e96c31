/** The server drops a listener that stops reading, which must cost nothing but time. */
import { describe, expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { Connection } from "../../../src/store/postgres/connection.ts";
import { openDriverAt } from "../../support/postgres-harness.ts";
import { backends, proxyFor } from "./server-states.ts";
import { SETUPS } from "./setups.ts";
import { noteWatch, putText } from "./support.ts";

describe.each(SETUPS)("$name", (setup) => {
  test("only a direct listener has a timeout, and a refusal or a drop does no harm", async () => {
    await using db = await setup.start({}, { default_pool_size: 1 });
    const timeouts = async (before: string) => {
      const connection = new Connection({ connectionString: db.url }, systemClock);
      await connection.open();
      const show = async () => (await connection.run({ text: "show tcp_user_timeout" }))[0]?.[0];
      await connection.run({ text: before });
      const first = await show();
      await connection.listen("news", () => {});
      const second = await show();
      await connection.close();
      return [first, second];
    };
    expect(await timeouts("select 1")).toEqual(["0", setup.isPooled ? "0" : "20000"]);
    if (setup.isPooled) return;
    const refuse = `create function public.set_config(text, text, boolean) returns text
      language plpgsql as $$ begin raise insufficient_privilege; end $$;
      set search_path = public, pg_catalog`;
    expect(await timeouts(refuse)).toEqual(["0", "0"]);

    await using reader = await openDriverAt(db.url);
    await using writer = await openDriverAt(db.url);
    const noted = noteWatch(reader, await putText(writer, "a"));
    const listens = "query like 'listen %'";
    const drop = () => backends(db.server, listens, "pid, pg_terminate_backend(pid)");
    await expect.poll(drop).not.toEqual([]);
    await putText(writer, "b");
    await expect.poll(() => backends(db.server, listens)).not.toEqual([]);
    await putText(writer, "c");
    await expect.poll(() => noted).toEqual({ keys: ["b", "c"], end: undefined });
  });

  if (setup.isPooled) return;

  test("a listener connects again if its end arrives with the answer to LISTEN", async () => {
    await using db = await setup.start();
    await using proxy = await proxyFor(db.url);
    proxy.holdsRepliesAfter = 'listen "';
    await using reader = await openDriverAt(proxy.url);
    noteWatch(reader, await putText(reader, "a"));
    const listens = "query like 'listen %' and state = 'idle'";
    const drop = () => backends(db.server, listens, "pid, pg_terminate_backend(pid, 60000)");
    await expect.poll(drop).not.toEqual([]);
    await expect.poll(() => backends(db.server, listens)).not.toEqual([]);
  });
});
