import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { type EtcdStore, openEtcdStore } from "../../../src/store/etcd/index.ts";
import { keyAbsent, keyUnchanged, type Part, put } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { createResolvingStore } from "../../../src/store/resolving-store.ts";
import { createSeededRandom } from "../../../src/testing/seeded-random.ts";
import { optionsOf, putPart } from "../../support/etcd-driver.ts";
import { type EtcdServer, startEtcd } from "../../support/etcd-server.ts";
import { ETCD_LINES } from "../../support/extent.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";

const WRITERS = 4;
const COUNTERS = 12;
const ROUNDS = 60;

/** Creates `key` once; a second copy of it changes nothing. */
function createPart(key: string): Part {
  const value = Buffer.from(`only ${key}`);
  return { guards: [keyAbsent(key)], writes: [put(key, value)], otherwise: [key], witness: key };
}

describe.each(ETCD_LINES)("flat commits on etcd %s", (line) => {
  let server: EtcdServer;
  let store: EtcdStore;

  beforeAll(async () => {
    server = await startEtcd({ line, flags: ["--unsafe-no-fsync"] });
    store = await openEtcdStore(optionsOf(server.url));
  });

  afterAll(async () => {
    await store.close();
    await server.stop();
  });

  test("a part that does not hold leaves the others as they are, again and again", async () => {
    await store.commit([putPart("one/taken")]);
    for (let round = 0; round < 40; round += 1) {
      const wanted = ["free", "taken", "other"].map((name) =>
        createPart(name === "taken" ? "one/taken" : `one/${round}/${name}`),
      );
      const results = await store.commit(wanted);
      expect(results.map(({ applied }) => applied)).toEqual([true, false, true]);
      expect(results[0]?.revision).toBe(results[2]?.revision);
      expect(results[1]?.revision).toBe((results[0]?.revision ?? 0) - 1);
      expect(results[1]?.reads).toMatchObject([{ key: "one/taken", version: 1 }]);
    }
  });

  test("writers in each other's way count exactly what was applied", async () => {
    const stores = await Promise.all(
      Array.from({ length: WRITERS }, () => openEtcdStore(optionsOf(server.url))),
    );
    const keys = Array.from({ length: COUNTERS }, (_, n) => `count/${String(n).padStart(2, "0")}`);
    let applied = 0;
    const write = async (writer: EtcdStore, from: number) => {
      const seen = new Map<string, number>();
      for (let round = 0; round < ROUNDS; round += 1) {
        // Four keys of twelve, so that some commits meet and others do not.
        const own = [0, 1, 2, 3].map((n) => keys[(from + round + n) % COUNTERS] as string);
        const results = await writer.commit(
          own.map((key) => ({
            guards: [keyUnchanged(key, seen.get(key) ?? 0)],
            writes: [put(key, Buffer.from(`${from}/${round}`))],
            otherwise: [key],
          })),
        );
        const revisions = results.filter((each) => each.applied).map(({ revision }) => revision);
        expect(new Set(revisions).size).toBeLessThanOrEqual(1);
        results.forEach((result, index) => {
          const key = own[index] as string;
          applied += Number(result.applied);
          const found = result.applied ? result.revision : (result.reads[0]?.modRevision ?? 0);
          // It was refused because of what it read, not because of another part.
          if (!result.applied) expect(found).not.toBe(seen.get(key) ?? 0);
          expect(found).toBeLessThanOrEqual(result.revision);
          seen.set(key, found);
        });
      }
    };
    await Promise.all(stores.map((writer, index) => write(writer, index * 3)));
    const { entries } = await store.range(prefixRange("count/"));
    expect(entries.reduce((sum, { version }) => sum + version, 0)).toBe(applied);
    expect(applied).toBeGreaterThan(ROUNDS);
    await Promise.all(stores.map((writer) => writer.close()));
  });

  test.each(["flat", "nested"])("a lost answer to a %s commit is found again", async (form) => {
    await using proxy = await TcpProxy.start(server.endpoint);
    const options = { endpoints: [proxy.endpoint], discover: false, tryMs: 400 };
    const driver = await openEtcdStore({ ...options, operationMs: 1_500 });
    const world = { clock: systemClock, random: createSeededRandom(1) };
    await using resolving = createResolvingStore(driver, world);
    const prefix = `lost/${form}/`;
    await store.commit([putPart(`${prefix}taken`)]);
    if (form === "nested") {
      // Refused, so that the next commits are nested.
      await resolving.commit([createPart(`${prefix}taken`), createPart(`${prefix}before`)]);
    }
    proxy.silence();
    const commit = resolving.commit([createPart(`${prefix}a`), createPart(`${prefix}b`)]);
    await expect.poll(() => store.get(`${prefix}b`)).toBeDefined();
    const written = await store.get(`${prefix}a`);
    const once = { applied: true, revision: written?.modRevision, reads: [], resent: true };
    expect(await commit).toEqual([once, once]);
    expect(await store.get(`${prefix}a`)).toEqual(written);
    expect(written?.version).toBe(1);
  });

  test("a commit that is refused while the store closes is still judged part by part", async () => {
    const closing = await openEtcdStore(optionsOf(server.url));
    await store.commit([putPart("closing/taken")]);
    const commit = closing.commit([createPart("closing/taken"), createPart("closing/free")]);
    await closing.close();
    expect((await commit).map(({ applied }) => applied)).toEqual([false, true]);
  });
});
