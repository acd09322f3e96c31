import assert from "node:assert/strict";
import { describe, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { type StoreHarness, storeCases } from "../../../src/store/conformance/index.ts";
import { createNamespacedStore } from "../../../src/store/namespaced-store.ts";
import { put } from "../../../src/store/part.ts";
import type { Store } from "../../../src/store/store.ts";
import { HANG_MS } from "../../support/hang.ts";
import { openMemoryHarness } from "../../support/store-harness.ts";
import { changed, wrongStores } from "../../support/wrong-stores.ts";

/** A wrong store may never answer. Stores that must pass get the limit for hangs instead. */
const TIMEOUT_MS = 1_000;

async function fails(
  run: (harness: StoreHarness) => Promise<void>,
  wrap: (store: Store) => Store,
  timeoutMs: number,
  namespaceBytes = 0,
): Promise<boolean> {
  await using inner = await openMemoryHarness();
  const another = async () => wrap(await inner.another());
  const harness = { ...inner, namespaceBytes, store: wrap(inner.store), another };
  const given = new AbortController();
  const late = systemClock.sleep(timeoutMs, given.signal).then(
    () => true,
    () => false,
  );
  const failed = run(harness).then(
    () => false,
    () => true,
  );
  const result = await Promise.race([failed, late]);
  given.abort();
  return result;
}

/** The first case that such a store fails, if any. */
async function firstFailure(
  wrap: (store: Store) => Store,
  timeoutMs: number,
): Promise<string | undefined> {
  for (const [name, run] of Object.entries(storeCases)) {
    if (await fails(run, wrap, timeoutMs)) return name;
  }
  return undefined;
}

describe("the conformance suite", () => {
  test("a correct store that is wrapped passes", async () => {
    assert.equal(await firstFailure((store) => changed(store, () => ({})), HANG_MS), undefined);
  });

  test("only cases that are marked so mind others who use the store", async () => {
    const others = put("others", new Uint8Array());
    const busy = (whole: Store) => {
      const disturb = () => void whole.commit([{ guards: [], writes: [others] }]).catch(() => {});
      return changed(createNamespacedStore(whole, "mine/"), (store) => ({
        commit: (parts) => {
          disturb();
          return store.commit(parts);
        },
        revoke: (lease) => {
          disturb();
          return store.revoke(lease);
        },
      }));
    };
    const minding: string[] = [];
    for (const [name, run] of Object.entries(storeCases)) {
      if (!run.alone && (await fails(run, busy, HANG_MS, "mine/".length))) minding.push(name);
    }
    assert.deepEqual(minding, []);
  });

  test.each(Object.entries(wrongStores))("notices a store that %s", async (_name, change) => {
    assert.notEqual(await firstFailure((store) => changed(store, change), TIMEOUT_MS), undefined);
  });
});
