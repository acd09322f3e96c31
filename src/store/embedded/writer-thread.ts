/**
 * The entry point of the worker thread in which an embedded store writes. It opens the LMDB file,
 * passes the parent's requests to a `WriteLoop`, and posts the answers back. After each change it
 * touches the *notice* file, which wakes the watches of other processes.
 */
import { parentPort, workerData } from "node:worker_threads";
import { systemClock } from "../../base/time/clock.ts";
import { systemRandom } from "../../base/values/random.ts";
import { createNotice } from "./notice.ts";
import type { ToWriter, WriterOptions, Written } from "./requests.ts";
import { closeDataFile, openDataFile, openTables } from "./tables.ts";
import { WriteLoop } from "./write-loop.ts";

/**
 * The writing thread of one open store. It lives as long as its port. A `close` message lets it
 * finish its requests and close its own handle of the file, and then it ends by itself. (Ending a
 * thread with an open handle would leave that to the binding's exit hooks.) The parent sees errors
 * as `error` events.
 */
function run({ directory, historyMs, tend }: WriterOptions): void {
  const port = parentPort;
  if (port === null) throw new Error("The writer thread was not started as a thread.");
  const post = (message: Written) => port.postMessage(message);
  const tables = openTables(openDataFile(directory));
  const notice = createNotice(directory);
  const loop = new WriteLoop(tables, {
    clock: systemClock,
    random: systemRandom,
    historyMs,
    onWritten: (written) => {
      // This process comes first, because it waits for the answers.
      post(written);
      if (written.changed) notice.send();
    },
  });
  port.on("message", (message: ToWriter) => {
    if (message.kind === "requests") return loop.push(message.requests);
    loop.close();
    notice.close();
    void closeDataFile(tables).then(() => port.close());
  });
  // Starts the periodic removal of expired leases and old history.
  if (tend) loop.start();
  // This first, empty message tells the parent that the store is open.
  post({ changed: false, answers: [] });
}

run(workerData as WriterOptions);
