/** A thread that reads all the time, as the writing thread does twice a second. */
import { parentPort, workerData } from "node:worker_threads";
import { systemRandom } from "../../../src/base/values/random.ts";
import { openDirectory } from "../../../src/store/embedded/directory.ts";
import { snapshot } from "../../../src/store/embedded/tables.ts";

const tables = openDirectory(workerData as string, systemRandom);
parentPort?.postMessage("reading");
for (;;) snapshot(tables, () => tables.log.getStats());
