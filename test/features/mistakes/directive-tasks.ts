/** Tasks for runners. Imported inside a handler, this module also makes a constant directive. */
import { defineTask, snooze } from "../../../src/index.ts";

export const LATER = snooze("1s");

export const isolated = defineTask({
  name: "isolated",
  isolate: "thread",
  async run(throws: boolean) {
    await Promise.resolve();
    if (throws) throw snooze("1h", "thrown");
    snooze("1s");
  },
});

export const inProcess = isolated.derive({ name: "in-process", isolate: "process" });
