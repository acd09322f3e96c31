/** `npx vitest run reference-tables -u` writes the generated parts of these pages. */
import { join } from "node:path";
import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { createProgram } from "../../../src/cli/program.ts";
import { serveAgent } from "../../../src/kinds/rpc/index.ts";
import { OPTION_TABLE } from "../../../src/task/define/enqueue-options.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { ROOT, textOf } from "../tidy/files.ts";
import { commandsText, optionsText, regenerated, waysText } from "./reference-tables.ts";

const tasks = [defineTask({ name: "t", run: () => {} })];

test("reference: docs/cli.md is up to date, and has every command", async () => {
  await using app = await createApp({ store: "memory:" });
  const latest = new Map<string, string>();
  const page = regenerated(textOf("docs/cli.md"), (words) => commandsText(words, app, latest));
  await expect(page).toMatchFileSnapshot(join(ROOT, "docs/cli.md"));
  const { commands } = createProgram({ output: {}, env: {} } as never);
  const names = commands.map((each) => each.name());
  expect(names.filter((name) => !page.includes(`**\`etask ${name}`))).toEqual([]);
});

test("reference: docs/options.md is up to date, and has every option", async () => {
  const page = regenerated(textOf("docs/options.md"), (name) =>
    name === "ways" ? waysText() : optionsText(name),
  );
  await expect(page).toMatchFileSnapshot(join(ROOT, "docs/options.md"));
  await using app = await createApp({ store: "memory:", tasks });
  const known = async (refused: () => unknown) => {
    const error = await Promise.resolve()
      .then(refused)
      .then(String, (why: Error) => why.message);
    return /nown options: (.*)\.$/.exec(error)?.[1]?.split(", ").sort();
  };
  const [, ...sections] = page.split(/^## .*$/m);
  const named = sections.map((text) => [...text.matchAll(/^- `(\w+)`/gm)].map(([, name]) => name));
  expect(named.slice(0, 4).map((names) => names.sort())).toEqual([
    Object.keys(OPTION_TABLE).sort(),
    // These two are accepted, but have no effect.
    (await known(() => createApp({ nope: 1 } as never)))?.filter(
      (name) => name !== "strict" && name !== "replay",
    ),
    await known(() => app.createWorker({ nope: 1 } as never)),
    await known(() => serveAgent({ nope: 1 } as never)),
  ]);
});
