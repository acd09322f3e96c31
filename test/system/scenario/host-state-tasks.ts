import { defineTask } from "../../../src/index.ts";

export const inThread = defineTask({ name: "in-thread", isolate: "thread", run: () => 1 });
export const inProcess = defineTask({ name: "in-process", isolate: "process", run: () => 1 });
