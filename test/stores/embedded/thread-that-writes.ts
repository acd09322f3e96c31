import { parentPort, workerData } from "node:worker_threads";
import { openStore } from "../../../src/store/open-store.ts";
import { put } from "../../../src/store/part.ts";

const store = await openStore(`embedded:${workerData}`, { inline: true });
for (let count = 0; ; count++) {
  await store.commit([{ guards: [], writes: [put("number", Buffer.from(String(count)))] }]);
  if (count === 20) parentPort?.postMessage("written");
}
