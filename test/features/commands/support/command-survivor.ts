/** Starts a program as root, gives up root, and cancels the program that it cannot signal. */
import { commandTask } from "../../../../src/kinds/command/index.ts";
import { createAttempt, run } from "../../../support/attempt.ts";

const NOBODY = 65_534;

const attempt = createAttempt();
const command = ["sh", "-c", "echo $$; exec sleep 60"];
const ended = run(commandTask({ name: "survivor", command, killGrace: 0 }), undefined, attempt);
const [, pid] = await attempt.line(/^stdout: (\d+)/);
process.setuid?.(NOBODY);
attempt.abort();
void attempt.line(/^etask: .*/).then(([note]) => process.send?.({ pid, note }));
await ended.catch(() => process.send?.("ended"));
