import pg from "pg";
import { put } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import type { Revision, Store } from "../../../src/store/store.ts";
import { wordsOf } from "../../repo/docs/commands.ts";
import type { PostgresServer } from "../../support/postgres-server.ts";

/** Puts text at a key; returns the revision. */
export async function putText(store: Store, key: string, text = "1"): Promise<Revision> {
  const [result] = await store.commit([{ guards: [], writes: [put(key, Buffer.from(text))] }]);
  return result?.revision ?? 0;
}

/** Notes the keys that a watch of everything delivers, and the code of the error that ends it. */
export function noteWatch(store: Store, after: Revision) {
  const noted = { keys: [] as string[], end: undefined as string | undefined };
  const read = async () => {
    for await (const { events } of store.watch(prefixRange(""), { after })) {
      noted.keys.push(...events.map(({ key }) => key));
    }
  };
  read().catch(({ code }) => {
    noted.end = code;
  });
  return noted;
}

/** A connection of the application. */
export async function connect(url: string): Promise<pg.Client & AsyncDisposable> {
  const client = new pg.Client({ connectionString: url.replace(/[?&]schema=\w+/, "") });
  client.on("error", () => {});
  await client.connect();
  return Object.assign(client, { [Symbol.asyncDispose]: () => client.end() });
}

/** The same, after BEGIN. */
export async function begin(url: string, mode = ""): Promise<pg.Client & AsyncDisposable> {
  const client = await connect(url);
  await client.query(`BEGIN ${mode}`);
  return client;
}

/** Runs a finding's `psql URL …` on the server, and returns the output. */
export function runAdvisedSql(server: PostgresServer, command = ""): Promise<string> {
  const [[program = "", _url, ...args] = []] = wordsOf(command);
  return server.run(program, "-d", "postgres", ...args);
}
