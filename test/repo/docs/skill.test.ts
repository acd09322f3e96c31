import { basename, dirname } from "node:path";
import { expect, test } from "vitest";
import { textOf } from "../tidy/files.ts";
import { commandsOf } from "./commands.ts";
import { readPages, SKILL } from "./pages.ts";

// docs.long.test.ts compiles and runs the page's programs.

const text = textOf(SKILL);

test("skill: the page has at most 1,200 words, code included", () => {
  expect(text.trim().split(/\s+/).length).toBeLessThanOrEqual(1_200);
});

test("skill: the front matter follows the Agent Skills format", () => {
  const [, name, description] = /^---\nname: (.+)\ndescription: (.+)\n---\n/.exec(text) ?? [];
  expect(name).toBe(basename(dirname(SKILL)));
  // A colon or a hash would end a plain YAML string.
  expect(description).toMatch(/^[^:#]{1,1024}$/);
});

test("skill: it advises only commands of etask that read", () => {
  const commands = readPages()
    .filter(({ path }) => path === SKILL)
    .flatMap(commandsOf)
    .filter(({ words, whole }) => whole || (words[0] === "etask" && words.length > 1))
    .map(({ words }) => words.slice(0, 3).join(" "));
  const reading = /^etask tasks (list|get|why|tree|log)$/;
  expect(commands).not.toEqual([]);
  expect(commands.filter((command) => !reading.test(command))).toEqual([]);
});

test("skill: the README and the introduction of llms.txt link it", () => {
  expect(textOf("README.md")).toContain(`](${SKILL})`);
  expect(textOf("llms.txt").split(/^## /m)[0]).toContain(`](${SKILL})`);
});
