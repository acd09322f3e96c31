/** Makes 100,000 calls at once, and prints how they have ended. Arguments: a URL, and "open". */
import { createApp, defineTask } from "../../../src/index.ts";

const [store = "", when] = process.argv.slice(2);
const row = defineTask({ name: "row", run: (_: number) => {} });
const opening = createApp({ store, tasks: [row], logger: false });
if (when === "open") await opening;

const rows = Array.from({ length: 100_000 }, (_, index) => index);
const calls = Promise.allSettled(rows.map((index) => row.delay(index)));
const list = row.delayMany(rows.slice(0, 3_000));
const codes = (await calls).map((call) => (call.status === "rejected" ? call.reason.code : "ok"));
const report = {
  codes: [...new Set(codes)],
  inList: (await list).length,
  later: (await row.delay(0)).enqueued,
};
console.log(JSON.stringify(report));
await (await opening).close();
