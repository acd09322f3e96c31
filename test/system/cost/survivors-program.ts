/**
 * Prints how many bytes of a call of the store at the given URL outlive minor garbage collections,
 * whose pauses grow with them. Needs `--expose-gc`, and no full collection meanwhile.
 */
import { openStore } from "../../../src/store/open-store.ts";

const CALLS = 500;
const collect = globalThis.gc as NodeJS.GCFunction;

await using store = await openStore(process.argv[2] as string);

async function survivors(): Promise<number> {
  collect();
  const before = process.memoryUsage().heapUsed;
  for (let call = 0; call < CALLS; call += 1) await store.get("nothing");
  collect({ type: "minor" });
  collect({ type: "minor" });
  return (process.memoryUsage().heapUsed - before) / CALLS;
}

// The first time also compiles everything.
await survivors();
process.stdout.write(String(await survivors()));
