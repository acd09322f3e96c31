/** A process that runs a command, the JavaScript in its argument, until it is killed. */
import { commandTask } from "../../../../src/kinds/command/index.ts";
import { run } from "../../../support/attempt.ts";

const [, , script = ""] = process.argv;
// The grace outlasts the test, because nothing may wait for it after a kill.
await run(
  commandTask({ name: "victim", command: [process.execPath, "-e", script], killGrace: "10m" }),
  undefined,
);
throw new Error("The command ended.");
