/** A thread that runs a command and says what came of it. */
import { parentPort } from "node:worker_threads";
import { commandTask } from "../../../../src/kinds/command/index.ts";
import { run } from "../../../support/attempt.ts";

const command = () => ({ program: "cat", stdin: "given" });
parentPort?.postMessage(await run(commandTask({ name: "cat", command, result: "text" })));
