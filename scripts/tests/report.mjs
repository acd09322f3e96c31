// What `npm test` and `npm run check` share. Each part of a run yields a result:
// `{ passed, failures, untried }`, where the last two are lists of texts.
import { spawn } from "node:child_process";
import { complain, ensureInstalled, ROOT, say } from "../setup.mjs";

/**
 * Runs `main`, which returns a list of results, and ends the process. The last line is
 * `N passed, N failed`. Before it stand the failures, and what could not be tried here.
 */
export async function runAndReport(main) {
  let results;
  try {
    await ensureInstalled();
    results = await main();
  } catch (error) {
    complain(error);
    results = [{ failures: ["the run itself: see above"] }];
  }
  const passed = results.reduce((sum, each) => sum + (each.passed ?? 0), 0);
  const failures = results.flatMap((each) => each.failures ?? []);
  const untried = new Set(results.flatMap((each) => each.untried ?? []));
  for (const what of untried) say(`not tried: ${what}`);
  for (const failure of failures) say(`FAILED ${failure}`);
  say(`${passed} passed, ${failures.length} failed`);
  process.exit(failures.length > 0 ? 1 : 0);
}

/** Runs a program with this version of Node; resolves to its exit code and its output. */
export async function listen(args, hear = () => {}) {
  const said = [];
  const child = spawn(process.execPath, args, { cwd: ROOT });
  for (const stream of [child.stdout, child.stderr]) {
    stream.on("data", (text) => {
      said.push(text);
      hear(text);
    });
  }
  const code = await new Promise((resolve) => child.once("close", resolve));
  return { code, said: String(Buffer.concat(said)) };
}

/** Prints how long `action` took. */
export async function timed(what, action) {
  const start = performance.now();
  const result = await action();
  say(`${what}: ${((performance.now() - start) / 1_000).toFixed(1)} s`);
  return result;
}
