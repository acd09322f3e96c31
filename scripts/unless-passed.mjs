// `node scripts/unless-passed.mjs [--reads-tests] COMMAND…`: runs a command of the release run,
// unless it has passed on the same files. Test files count only with `--reads-tests`.
import { Refusal, run, runMain, say } from "./setup.mjs";
import { readPasses } from "./tests/passes.mjs";

await runMain(async () => {
  const readsTests = process.argv[2] === "--reads-tests";
  const command = process.argv.slice(readsTests ? 3 : 2);
  const [program, ...args] = command;
  if (program === undefined) {
    throw new Refusal("Say what to run: node scripts/unless-passed.mjs npm run demo");
  }
  const pass = readPasses().ofCommand(command, { readsTests });
  if (pass.exists()) say(`passed earlier: ${command.join(" ")}`);
  else if ((await run(program, args)) === 0) pass.record();
  else process.exitCode = 1;
});
