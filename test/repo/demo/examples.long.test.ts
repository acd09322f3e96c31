import { expect, test } from "vitest";
import { failOnMistakes } from "../../support/no-mistakes.ts";
import { openFolder, Program } from "../../support/program.ts";
import { filesIn, textOf } from "../tidy/files.ts";
import { nodeOptionsOf, SAYS } from "./example-ends.ts";

failOnMistakes();

function example(name: string, store: string, ...args: string[]): Program {
  const program = `examples/${name}`;
  return new Program([...nodeOptionsOf(name), program, ...args], { ETASK_STORE: store });
}

test.each(Object.entries(SAYS))("examples: %s runs", async (name, says) => {
  await using folder = await openFolder();
  await using program = example(name, `embedded:${folder.path}`);
  expect(await program.ended, program.text).toBe(0);
  // What the log says may come after it.
  expect(program.lines.join("\n")).toMatch(new RegExp(says, "m"));
});

test("examples: bulk.ts meets an outage half-way", async () => {
  await using folder = await openFolder();
  await using program = example("bulk.ts", `embedded:${folder.path}`);
  const [, landed, missing] = await program.line(/^(\d+) tasks landed, (\d+) are missing$/);
  expect(Number(landed)).toBeGreaterThan(0);
  expect(Number(landed) + Number(missing)).toBe(1_000);
  expect(await program.ended, program.text).toBe(0);
});

test("examples: two-processes work together, whoever comes first", async () => {
  await using folder = await openFolder();
  const store = `embedded:${folder.path}`;
  await using early = example("two-processes/producer.ts", store, "three", "small", "words");
  await early.line(/^enqueued as /);
  await using worker = example("two-processes/worker.ts", store);
  await worker.line(/takes tasks/);
  await using late = example("two-processes/producer.ts", store, "one more");
  expect(await early.ended, early.text).toBe(0);
  expect(await late.ended, late.text).toBe(0);
  expect([early.lines.at(-1), late.lines.at(-1)]).toEqual(["3 words", "2 words"]);
  worker.signal("SIGTERM");
  expect(await worker.ended, worker.text).toBe(0);
});

test("examples: a workflow goes on although its workers are killed", async () => {
  await using program = new Program(["examples/workflow/run.ts"]);
  expect(await program.ended, program.text).toBe(0);
  const count = (text: string) => program.lines.filter((line) => line.includes(text)).length;
  expect([count("charges 90"), count("packs"), count("ships box 7"), count("killed")]).toEqual([
    ...[1, 1, 2, 3],
  ]);
  expect(program.lines).toContain("  ship       done, in attempt 2");
});

test("examples: every file at the top of examples/ is run here, and README.md names it", () => {
  const files = filesIn("examples", /\.ts$/).map((path) => path.slice("examples/".length));
  const small = files.filter((path) => !path.includes("/"));
  // The others run in model.test.ts, test/stores/copy and test/stores/postgres.
  expect([...Object.keys(SAYS), "model.ts", "move.ts", "transaction.ts"].sort()).toEqual(small);
  const readme = textOf("examples/README.md");
  expect(small.filter((name) => !readme.includes(`(${name})`))).toEqual([]);
});
