import { execFileSync } from "node:child_process";
import { expect, test } from "vitest";
import { printable } from "./printable.ts";
import { shellWord } from "./shell-word.ts";

test("shell words: a shell reads them back unchanged", () => {
  expect(shellWord("anna+shop@example.com")).toBe("anna+shop@example.com");
  for (const text of ["Anna Smith", "it's $HOME `id`", "~", '"\\', "*"]) {
    const said = execFileSync("sh", ["-c", `printf %s ${shellWord(text)}`], { encoding: "utf8" });
    expect(said).toBe(text);
  }
});

test("shell words: control characters are escaped, so a printed word means the same", () => {
  for (const text of ["a\nb\n", "it's\t\\n $HOME", "\u001b[2J1", "ü\u2028😀\u202e"]) {
    const command = printable(`printf %s ${shellWord(text)}`);
    expect(execFileSync("bash", ["-c", command], { encoding: "utf8" })).toBe(text);
  }
});
