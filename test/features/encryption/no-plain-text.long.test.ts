import { mkdtemp, readdir, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import pg from "pg";
import { expect, onTestFinished, test } from "vitest";
import { type AppOptions, createApp, type Store } from "../../../src/index.ts";
import { serveAgent } from "../../../src/kinds/rpc/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { FAMILIES, familyOfKey } from "../../../src/task/keys/families.ts";
import { currentRevision } from "../../../src/task/read/current-revision.ts";
import { startEtcd } from "../../support/etcd-server.ts";
import { LONG_LEASE_MS } from "../../support/leases.ts";
import { startPostgres } from "../../support/postgres-server.ts";
import { methodFor, plantSecrets, secretsIn, TASKS } from "./everywhere.ts";
import { KEY_A, withKeys } from "./keys.ts";

type Options = Pick<AppOptions, "codec">;

async function plantAt(store: string, options: Options, tx?: () => Promise<unknown>) {
  await using app = await createApp({ store, tasks: TASKS, logger: false, ...options });
  const methods = { work: methodFor(app) };
  await using _agent = await serveAgent({
    store,
    leaseTtl: LONG_LEASE_MS,
    name: "node",
    methods,
    ...options,
  });
  await app.createWorker({ awake: 0 }).start();
  const after = await currentRevision(app.store);
  const planted = await plantSecrets(app, tx);
  return { planted, ...(await historyOf(app.store, after)) };
}

/** Every key and value that was written. The files may have them compressed, or overwritten. */
async function historyOf(store: Store, after: number) {
  const written: Uint8Array[] = [];
  const withSecrets = new Set<string | undefined>();
  const until = await currentRevision(store);
  for await (const { events, revision } of store.watch(prefixRange(""), { after })) {
    for (const event of events) {
      if (event.type !== "put") continue;
      written.push(Buffer.from(event.key), event.entry.value);
      expect(familyOfKey(event.key), event.key).toBeDefined();
      if (secretsIn(event.entry.value).length > 0) withSecrets.add(familyOfKey(event.key));
    }
    if (revision >= until) break;
  }
  return { history: Buffer.concat(written), withSecrets };
}

/** All files of a store, with its history and its write-ahead log. */
async function bytesBelow(directory: string): Promise<Buffer> {
  const names = await readdir(directory, { recursive: true });
  const read = (name: string) => readFile(join(directory, name)).catch(() => Buffer.alloc(0));
  const files: Buffer[] = [];
  for (const name of names) files.push(await read(name));
  return Buffer.concat(files);
}

async function onEmbedded(options: Options) {
  const directory = await mkdtemp(join(tmpdir(), "etask-codec-"));
  onTestFinished(() => rm(directory, { recursive: true }));
  return { ...(await plantAt(`embedded:${directory}`, options)), directory };
}

function expectOnlyPlainFields(bytes: Buffer): void {
  expect(secretsIn(bytes)).toEqual([]);
  expect(["E_PLAIN", "tenant:acme"].filter((plain) => !bytes.includes(plain))).toEqual([]);
}

test("without a codec, the search finds every marker, in the families with user data", async () => {
  const { planted, history, withSecrets } = await onEmbedded({});
  expect(secretsIn(history)).toEqual(planted);
  const declared = Object.entries(FAMILIES).filter(([, { userData }]) => userData !== "none");
  // These need PostgreSQL or a reboot; `families.test.ts` has their fields.
  const others = ["request", "refused", "restart"];
  expect([...withSecrets, ...others].sort()).toEqual(declared.map(([name]) => name).sort());
});

test("the embedded store has no user data as plain text", async () => {
  const { history, directory } = await onEmbedded(withKeys(KEY_A));
  expectOnlyPlainFields(history);
  expectOnlyPlainFields(await bytesBelow(directory));
});

test("etcd has no user data as plain text, with a codec that is async", async () => {
  await using server = await startEtcd();
  const { encode, decode } = withKeys(KEY_A).codec;
  const { history } = await plantAt(server.url, {
    codec: {
      encode: async (...given) => encode(...given),
      decode: async (...given) => decode(...given),
    },
  });
  expectOnlyPlainFields(history);
  expectOnlyPlainFields(await bytesBelow(server.dataDir));
});

test("PostgreSQL has no user data as plain text, also from a transaction", async () => {
  await using server = await startPostgres();
  const client = new pg.Client(server.url);
  await client.connect();
  try {
    const begin = () => client.query("BEGIN").then(() => client);
    expectOnlyPlainFields((await plantAt(server.url, withKeys(KEY_A), begin)).history);
    await client.query("COMMIT");
    await client.query("CHECKPOINT");
  } finally {
    await client.end();
  }
  expectOnlyPlainFields(await bytesBelow(server.data));
});
