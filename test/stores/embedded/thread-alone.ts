/**
 * `thread-alone.ts DIRECTORY THREAD`: a thread uses a store that the main thread has not
 * opened; the process exits meanwhile.
 */
import { Worker } from "node:worker_threads";
import "../../../src/store/open-store.ts";

const [directory, program = ""] = process.argv.slice(2);
const thread = new Worker(program, { workerData: directory });
thread.once("message", () => process.exit(0));
