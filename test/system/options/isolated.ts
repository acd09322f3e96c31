/** The module of the isolated task in the matrix. */
import { defineTask } from "../../../src/index.ts";

export const isolated = defineTask({ name: "threaded", run: () => "in a thread" });
