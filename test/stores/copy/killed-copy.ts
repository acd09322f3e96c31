/** Copies a store, and kills itself after a call: `killed-copy FROM TO METHOD NTH`. */
import { copyStore } from "../../../src/app/copy/copy-store.ts";
import { systemRandom } from "../../../src/base/values/random.ts";
import { openStore } from "../../../src/index.ts";
import { CopyTarget } from "../../../src/store/postgres/copy-target.ts";
import type { PostgresLocation } from "../../../src/store/postgres/url.ts";
import { parseStoreUrl } from "../../../src/store/store-url.ts";
import { createHastyClock } from "./hasty-clock.ts";

const [from = "", to = "", method = "", nth] = process.argv.slice(2);
const runtime = { clock: createHastyClock(), random: systemRandom };
const source = await openStore(from, { inline: true });
const target = new CopyTarget(parseStoreUrl(to) as PostgresLocation, runtime);

const owner = method === "commit" ? source : target;
const call = Reflect.get(owner, method).bind(owner);
let calls = 0;
Reflect.set(owner, method, async (...args: unknown[]) => {
  const result = await call(...args);
  calls += 1;
  if (calls === Number(nth)) process.kill(process.pid, "SIGKILL");
  return result;
});
await copyStore({ source, target, runtime });
