/** Runs the command of this process, flushes its output, and exits. */
import { systemClock } from "../base/time/clock.ts";
import { systemRandom } from "../base/values/random.ts";
import { Output } from "./output.ts";
import { runCli } from "./program.ts";

const { env, stdin, stdout, stderr } = process;

const output = new Output({ stdout, stderr, env });
// If the output can no longer be written, the command ends, unless it is a service such as a worker
// (`needed` is false). EPIPE counts as success: a reader such as `head` may stop early.
for (const stream of [stdout, stderr]) {
  stream.on("error", (error: NodeJS.ErrnoException) => {
    if (output.needed) process.exit(error.code === "EPIPE" ? 0 : 1);
  });
}
const runtime = { clock: systemClock, random: systemRandom };
const cli = { ...runtime, stdin, output, env, exitCode: 0 };
const exitCode = await runCli(process.argv.slice(2), cli);
await output.flushed();
// Handles that an app module left open must not keep the process alive.
process.exit(exitCode);
