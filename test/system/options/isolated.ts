/** The module of the isolated tasks in the matrix. */
import { defineTask } from "../../../src/index.ts";

export const isolated = defineTask({ name: "threaded", run: () => "in a thread" });
export const unchunkable = defineTask({ name: "unchunkable", run: () => "in a thread" });
