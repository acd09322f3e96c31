// Reads the manual's contents page, from which the site's sidebar and llms.txt are made.

import { posix } from "node:path";

export const CONTENTS = "docs/README.md";

const ENTRY = /^(?:-|\d+\.) \[([^\]]+)\]\(([^)]+)\): (.+(?:\n +.+)*)/gm;

/**
 * The chapters with their pages, whose paths start at the repository's root.
 * @param {string} text
 */
export function chaptersOf(text) {
  const [, ...chapters] = text.split(/^## /m);
  return chapters.map((chapter) => ({
    title: chapter.slice(0, chapter.indexOf("\n")),
    pages: [...chapter.matchAll(ENTRY)].map(([, title = "", path = "", topics = ""]) => ({
      title,
      path: posix.join("docs", path),
      topics: topics.replaceAll(/\n +/g, " "),
    })),
  }));
}
