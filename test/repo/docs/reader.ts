import { mkdir, mkdtemp, realpath, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "vitest";
import { shownIn } from "./commands.ts";
import type { Block } from "./pages.ts";
import { linesOf, linkCloneBeside, runInShell, startInShell } from "./shell.ts";
import { comparable, type Running } from "./terminal.ts";

/** Follows pages to the letter, in an empty folder beside the clone. */
export class Reader implements AsyncDisposable {
  readonly #folder: string;
  readonly #programs: Running[] = [];

  private constructor(folder: string) {
    this.#folder = folder;
  }

  static async open(): Promise<Reader> {
    const folder = join(await realpath(await mkdtemp(join(tmpdir(), "etask-reader-"))), "first");
    await mkdir(folder);
    await linkCloneBeside(folder);
    return new Reader(folder);
  }

  /** Saves the files, types the commands and compares their output, in the order of `blocks`. */
  async follow(blocks: readonly Block[]): Promise<void> {
    for (const block of blocks) {
      const [, name] = /^\/\/ (\S+)\n/.exec(block.text) ?? [];
      if (name !== undefined) await this.save(name, block.text);
      for (const line of block.language === "sh" ? linesOf(block.text) : []) {
        await (line.includes("etask worker") ? this.start(line, "worker started") : this.run(line));
      }
      for (const { command, output } of block.language === "console" ? shownIn(block) : []) {
        const said = (await this.run(command)).trimEnd().split("\n");
        expect(comparable(said), command).toEqual(comparable(output));
      }
    }
  }

  save(name: string, text: string): Promise<void> {
    return writeFile(join(this.#folder, name), text);
  }

  run(line: string): Promise<string> {
    return runInShell(line, this.#folder);
  }

  /** Leaves a command running, and returns its output once a line contains `ready`. */
  async start(line: string, ready: string): Promise<readonly string[]> {
    const program = startInShell(line, this.#folder);
    this.#programs.push(program);
    const said: string[] = [];
    const isReady = new Promise<void>((resolve) => {
      program.lines.on("line", (each) => {
        said.push(each);
        if (each.includes(ready)) resolve();
      });
    });
    await Promise.race([isReady, program.ended]);
    expect(said.join("\n"), line).toContain(ready);
    return [...said];
  }

  /** Types Ctrl-C in every terminal, and waits for its programs to end. */
  async interrupt(): Promise<void> {
    const programs = this.#programs.splice(0);
    for (const { kill } of programs) kill("SIGINT");
    await Promise.all(programs.map(({ ended }) => ended));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.interrupt();
    await rm(join(this.#folder, ".."), { recursive: true, force: true });
  }
}
