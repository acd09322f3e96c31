import type { Block, Page } from "./pages.ts";

/** A command as a page shows it, and what it says there. */
export interface Shown {
  readonly command: string;
  readonly output: readonly string[];
}

/** What is typed in a block of a terminal, and what comes back. */
export function shownIn({ text }: Block): readonly Shown[] {
  const parts = text.replaceAll(/\\\n\s*/g, "").split(/^\$ /m);
  return parts.slice(1).map((part) => {
    const [command = "", ...output] = part.trimEnd().split("\n");
    return { command, output };
  });
}

const TOKEN = /#.*|[;|&<>\n]+|(?:'[^']*'|"[^"]*"|\\.|[^\s'"\\;|&<>])+/g;

/**
 * The words of each command in lines of a shell, as far as pages need it: quotes, comments and
 * several commands. `npx` and variables before a command are left out.
 */
export function wordsOf(lines: string): readonly (readonly string[])[] {
  const commands: string[][] = [];
  let command: string[] = [];
  for (const token of lines.match(TOKEN) ?? []) {
    if (/^[;|&<>\n]/.test(token)) command = [];
    else if (token.startsWith("#")) continue;
    else if (command.length > 0 || !/^(npx$|\w+=)/.test(token)) {
      if (command.length === 0) commands.push(command);
      command.push(token.replace(/'([^']*)'|"([^"]*)"|\\(.)/g, "$1$2$3"));
    }
  }
  return commands;
}

/** A command that a page tells of. */
export interface Told {
  readonly words: readonly string[];
  /** Whether it is shown as it is typed; in a sentence it may lack what it needs. */
  readonly whole: boolean;
}

/** Every command in the blocks and the sentences of a page, except those that it shows refused. */
export function commandsOf({ blocks, prose }: Page): readonly Told[] {
  const typed = blocks.flatMap((block) => {
    if (block.language === "sh") return block.text;
    const accepted = shownIn(block).filter(({ output }) => !output[0]?.startsWith("etask: "));
    return accepted.map(({ command }) => command);
  });
  const named = [...prose.matchAll(/`([^`]+)`/g)].map(([, code = ""]) => code.replace("\n", " "));
  return [
    ...typed.flatMap(wordsOf).map((words) => ({ words, whole: true })),
    ...named.flatMap(wordsOf).map((words) => ({ words, whole: false })),
  ];
}
