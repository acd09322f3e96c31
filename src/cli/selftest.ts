/**
 * Implements `etask doctor --selftest`, which tests that a store in use meets the store contract.
 *
 * Runs the cases of `store/conformance` that can share a store, one after the other, each with its
 * own clients and its own prefix below `selftest/{nonce}/`. Nothing else is touched: no history is
 * compacted, and servers get only requests that any client sends.
 *
 * **Limits.** A case may take {@link CASE_MS_MAX}; after {@link SELFTEST_MS_MAX} no further case
 * starts. All cases together write less than 16 MiB.
 *
 * **Abandoned work.** When a case is late or interrupted, its pending operations fail as its
 * clients close, and nothing awaits them: the caller must not let such rejections end the process.
 *
 * **Cleanup.** After each case, even a late or interrupted one, its clients are closed, which waits
 * for their commits, and then its prefix is emptied. A killed process cannot do that. Its marker,
 * the key `selftest/{nonce}`, expires with its lease, and the next selftest removes all keys below
 * a missing marker.
 */

import type { Runtime } from "../base/async/loop.ts";
import { within } from "../base/async/within.ts";
import { messageOf } from "../base/errors.ts";
import { error, type Finding, ok, warning } from "../diagnosis/finding.ts";
import type { Store } from "../index.ts";
import {
  createNamespacedStore,
  deleteRange,
  type StoreCase,
  type StoreHarness,
  storeCases,
} from "../store/conformance/index.ts";
import { put } from "../store/part.ts";
import { prefixRange } from "../store/range.ts";
import { SELFTEST_RANGE, selftestKey } from "../task/keys/diagnosis-keys.ts";

const CASE_MS_MAX = 30_000;
const SELFTEST_MS_MAX = 300_000;
/** Longer than a case and its cleanup take. */
const MARKER_MS = 120_000;

const ADVICE =
  "Do not use this store: etask requires every case to pass. If it is a standard etcd or a " +
  "local directory, please report the failed cases and the store's version.";

/** Options of {@link selftest}. */
export interface SelftestOptions extends Runtime {
  /** Opens another client of the store. */
  readonly open: () => Promise<Store>;
  /** Ends the selftest early; its data is still removed. */
  readonly signal: AbortSignal;
}

/**
 * Runs all cases that can share a store. Yields each finding immediately, and a summary at the end.
 *
 * @throws StoreError when the store cannot be used at all.
 */
export async function* selftest(options: SelftestOptions): AsyncGenerator<Finding, void> {
  const { clock, random, signal } = options;
  const cases = Object.entries(storeCases).filter(([, each]) => !each.alone);
  const startedAt = clock.monotonic();
  const store = await options.open();
  const marker = selftestKey(random.hex(8));
  let passed = 0;
  let failed = 0;
  try {
    await removeAbandoned(store);
    const lease = await store.grant(MARKER_MS);
    await store.commit([{ guards: [], writes: [put(marker, new Uint8Array(), lease.id)] }]);
    for (const [index, [name, run]] of cases.entries()) {
      if (signal.aborted || clock.monotonic() - startedAt > SELFTEST_MS_MAX) break;
      await store.keepAlive(lease.id);
      // The error message if the case has failed.
      const wrong = await tryCase(run, `${marker}/${index}/`, store, options);
      if (signal.aborted) break;
      if (wrong === undefined) passed += 1;
      else failed += 1;
      yield caseFinding(name, wrong);
    }
    // A write whose response was lost may have been applied late.
    await deleteRange(store, prefixRange(`${marker}/`));
    await store.revoke(lease.id);
  } finally {
    await store.close();
  }
  yield summary(cases.length, passed, failed);
}

/** A case's name starts with what it checks: `lease: expiry deletes its keys`. */
function caseFinding(name: string, wrong: string | undefined): Finding {
  const colon = name.indexOf(": ");
  const [check, what] = [name.slice(0, colon), name.slice(colon + 2)];
  return wrong === undefined
    ? ok(check, what)
    : { level: "error", check, message: `${what}: ${wrong}` };
}

function summary(all: number, passed: number, failed: number): Finding {
  const saying = (hint: string) => ({ advice: hint, hint });
  if (failed > 0) {
    return error("selftest", `${failed} of ${passed + failed} cases failed`, saying(ADVICE));
  }
  if (passed === all) return ok("selftest", `all ${all} cases passed; test data removed`);
  return warning(
    "selftest",
    `stopped after ${passed} of ${all} cases, which passed; test data removed`,
    saying(
      "Let the selftest finish to get a result. A store that is too slow to finish it is too slow for etask.",
    ),
  );
}

/** Runs a case. Resolves to the error message if it fails. */
async function tryCase(
  run: StoreCase,
  prefix: string,
  cleanupStore: Store,
  { clock, open, signal }: SelftestOptions,
): Promise<string | undefined> {
  const clients: Store[] = [];
  const caseEnded = new AbortController();
  const another = async () => {
    caseEnded.signal.throwIfAborted();
    const client = await open();
    clients.push(client);
    if (caseEnded.signal.aborted) await client.close();
    return createNamespacedStore(client, prefix);
  };
  const harness: StoreHarness = {
    store: await another(),
    namespaceBytes: prefix.length,
    elapse: (ms) => clock.sleep(ms),
    compact: () =>
      Promise.reject(new Error("A selftest case must not compact the store's history.")),
    another,
    [Symbol.asyncDispose]: async () => {},
  };
  const running = run(harness).then(
    () => ({ wrong: undefined }),
    (thrown: unknown) => ({ wrong: messageOf(thrown) }),
  );
  const ended = await within(running, { ms: CASE_MS_MAX, clock, signals: [signal] });
  caseEnded.abort();
  await Promise.all(clients.map((client) => client.close()));
  await deleteRange(cleanupStore, prefixRange(prefix));
  return ended ? ended.wrong : `timed out after ${CASE_MS_MAX / 1_000} s`;
}

/** Removes the keys of selftests that were killed. */
async function removeAbandoned(store: Store): Promise<void> {
  for (let { start, end } = SELFTEST_RANGE; ;) {
    const { entries } = await store.range({ start, end }, { limit: 1 });
    const nonce = entries[0]?.key.split("/")[1];
    if (nonce === undefined) return;
    const marker = selftestKey(nonce);
    if (entries[0]?.key !== marker) await deleteRange(store, prefixRange(`${marker}/`));
    start = prefixRange(`${marker}/`).end;
  }
}
