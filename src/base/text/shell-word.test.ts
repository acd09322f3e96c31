import { spawnSync } from "node:child_process";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { printable } from "./printable.ts";
import { shellOption, shellWord } from "./shell-word.ts";

const SHELLS = ["sh", "dash", "bash", "zsh"].filter((name) => !spawnSync(name, ["-c", ":"]).error);

const PIECES = [
  ..."\n\t\r\u001b\u0001\u007f\u0081\u0088\u2028\u202e '\"\\`$!%-=~*#;&|(){}07nüÁ😀",
  "\n\n",
  "$(echo RAN)",
  "; echo RAN #",
  "%s",
  "\\c",
  "--",
  "=sh",
];
const piece = fc.oneof(
  { weight: 5, arbitrary: fc.constantFrom(...PIECES) },
  { weight: 1, arbitrary: fc.string({ unit: "binary", maxLength: 2 }) },
);
const anyText = fc.array(piece, { maxLength: 8 }).map((all) => all.join("").replaceAll("\0", ""));
const KNOWN = ["", "\n", "\n\n\n", "acme\n", "a\n\n", "-\tv", "O'Brien\t; echo RAN #", "\u001b1"];

/** Runs a script as it was printed. `env` makes `printf` a program, as etask is one. */
function pass(shell: string, words: readonly string[]) {
  const input = `env printf '%s\\0' ${printable(words.join(" "))}\n`;
  return spawnSync(shell, [], { input, encoding: "utf8" });
}

test.each(SHELLS)("shell words: %s reads any printed word back unchanged", async (shell) => {
  const texts = [...KNOWN, ...(await fc.sample(anyText, { numRuns: 150 }))];
  const words = texts.map(shellWord);
  expect(words.map((word) => printable(word))).toEqual(words);
  const { stdout, stderr } = pass(shell, words);
  expect(stderr).toBe("");
  expect(stdout.split("\0").slice(0, -1)).toEqual(texts);
});

test.each(SHELLS)("shell words: %s refuses a text that no argument can hold", (shell) => {
  for (const text of ["a\0b", "it's \ud83d}; echo RAN\u009b"]) {
    const word = shellWord(text);
    expect(printable(word)).toBe(word);
    const { stdout, stderr, status } = pass(shell, [word]);
    expect(stdout).toBe("");
    expect(stderr).toContain("no shell can pass");
    expect(status).not.toBe(0);
  }
});

test("shell words: a plain word stays as it is, and a value never becomes an option", () => {
  expect(shellWord("anna+shop@example.com")).toBe("anna+shop@example.com");
  expect(shellOption("--key", "Anna Smith")).toBe("--key 'Anna Smith'");
  expect(shellOption("--key", "--all")).toBe("--key=--all");
});
