import { filesIn, textOf } from "../tidy/files.ts";

/** A fenced block of a page. */
export interface Block {
  readonly language: string;
  readonly text: string;
  /** The page's line on which the text begins, from 1. */
  readonly line: number;
}

/** A page of the documentation. */
export interface Page {
  readonly path: string;
  readonly blocks: readonly Block[];
  /** Everything between the blocks. */
  readonly prose: string;
}

/** The pages whose programs need an ORM and a database. `test/stores/postgres` runs them. */
export const ORM_GUIDES: readonly string[] = [
  "docs/guides/transactions.md",
  "docs/guides/transactional-steps.md",
];

/** Its blocks quote `examples/assistant`, which `test/repo/demo` compiles and runs. */
export const ASSISTANT_GUIDE = "docs/guides/assistant.md";

/** The everyday API on one page, which is also a skill for coding assistants. */
export const SKILL = "skills/etask/SKILL.md";

const BLOCK = /^( *```)(\w*).*\n([\s\S]*?)^\1$/gm;

/** The pages that users read. */
export function readPages(): readonly Page[] {
  const others = ["CHANGELOG.md", "SECURITY.md", "examples/README.md", "proto/README.md"];
  const paths = ["README.md", ...filesIn("docs", /\.md$/), SKILL, ...others, "llms.txt"];
  return paths.map((path) => pageOf(path, textOf(path)));
}

/** Splits the text of a page into its blocks and its prose. */
export function pageOf(path: string, page: string): Page {
  const blocks = [...page.matchAll(BLOCK)].map((match) => {
    const [, , language = "", text = ""] = match;
    return { language, text, line: page.slice(0, match.index).split("\n").length + 1 };
  });
  return { path, blocks, prose: page.replaceAll(BLOCK, "") };
}
