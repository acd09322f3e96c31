/** Measures one variant once, with a new client and worker in this process. */
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { createApp, openStore, type Store } from "etask";
import { mapConcurrent } from "../../src/base/async/map-concurrent.ts";
import type { Servers } from "../peers/contender.ts";
import { cpuSecondsOf } from "../peers/usage.ts";
import type { Sizes, Stage, Variant } from "./variants.ts";

const HANG_MS = 300_000;

/** What the store was asked for. Concurrent changes share a commit. */
interface Counts {
  reads: number;
  changes: number;
  commits: number;
  bytes: number;
}

/** The costs of one call or task. Times are in µs, and `cpu` includes the server's. */
export interface Figures extends Readonly<Counts> {
  readonly cpu: number;
  readonly wall: number;
}

/** Prepares the variant, and measures what it then does. */
export async function measure(variant: Variant, servers: Servers, sizes: Sizes): Promise<Figures> {
  await using stack = new AsyncDisposableStack();
  const url = `${servers.connection.url}`;
  const counts: Counts = { reads: 0, changes: 0, commits: 0, bytes: 0 };
  const stage: Stage = {
    url,
    sizes,
    stack,
    async open(tasks) {
      const store = stack.use(counting(await openStore(url), counts));
      // A new Beat soon checks the whole store, which would count only for the slower rows.
      return stack.use(await createApp({ store, tasks, beat: false }));
    },
    each: (count, call) => mapConcurrent([...Array(count).keys()], call, sizes.callers),
    untilAttempts,
  };
  const onCall = (event: unknown) => {
    counts[(event as { call: string }).call === "commit" ? "commits" : "reads"] += 1;
  };
  subscribe("etask:store:called", onCall);
  stack.defer(() => void unsubscribe("etask:store:called", onCall));

  const { count, run } = await variant.prepare(stage);
  const before = { ...counts };
  const serverBefore = cpuSecondsOf(servers.pids);
  const [ownBefore, from] = [process.cpuUsage(), performance.now()];
  await run();
  const wall = (performance.now() - from) * 1_000;
  const { user, system } = process.cpuUsage(ownBefore);
  const server = (cpuSecondsOf(servers.pids) - serverBefore) * 1e6;
  const grown = (name: keyof Counts) => (counts[name] - before[name]) / count;
  return {
    cpu: (user + system + server) / count,
    wall: wall / count,
    reads: grown("reads"),
    changes: grown("changes"),
    commits: grown("commits"),
    bytes: grown("bytes"),
  };
}

/** Counts the changes before they are merged into commits. A wrapper would cost CPU time. */
function counting(store: Store, counts: Counts): Store {
  const commit = store.commit.bind(store);
  store.commit = (parts) => {
    counts.changes += parts.length;
    for (const { writes } of parts) {
      for (const write of writes) {
        counts.bytes += write.key.length + (write.op === "put" ? write.value.byteLength : 0);
      }
    }
    return commit(parts);
  };
  return store;
}

async function untilAttempts(count: number, expected: string, act: () => Promise<unknown>) {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  let left = count;
  const note = (event: unknown) => {
    const { name, state } = event as { name: string; state: string };
    if (state !== expected) reject(new Error(`An attempt of ${name} ended as ${state}.`));
    left -= 1;
    if (left === 0) resolve();
  };
  using _hang = setTimeout(() => reject(new Error(`${left} attempts are missing.`)), HANG_MS);
  subscribe("etask:task:finished", note);
  try {
    await Promise.all([promise, act()]);
  } finally {
    unsubscribe("etask:task:finished", note);
  }
}
