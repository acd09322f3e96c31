// Decides what the site's search finds, and in which order.

import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Refusal } from "../setup.mjs";

/** Where TypeDoc's script turns what was typed into a query. It has no option for that. */
const TYPEDOC_QUERY = /(\w+)\.split\(" "\)\.map\(\w+=>\w+\.length\?`\*[^`]+`:""\)\.join\(" "\)/;
/** How much a word counts in a page's entry on the contents page, and in its headings. */
const WEIGHTS = { topics: 10, headings: 5 };
/** A page answers more questions than an export, and an export more than one of its members. */
const BOOSTS = { page: 10, apart: 0.1, member: 0.03 };

/**
 * `topics` has the pages of the manual, each with its words from the contents page. `apart` has
 * the exports that few users need: they are found last, and their members not at all.
 */
export function tuneSearch(app, topics, apart) {
  const isFound = (each) =>
    each.isDocument() ? topics.has(each) : !each.flags.isInherited && !isWithin(each, apart);
  app.renderer.on("prepareIndex", (event) => {
    Object.assign(event.searchFieldWeights, WEIGHTS);
    event.searchResults = event.searchResults.filter(isFound);
    event.searchResults.forEach((each, index) => {
      if (topics.has(each)) {
        each.relevanceBoost = BOOSTS.page;
        event.searchFields[index] = { topics: topics.get(each), headings: headingsOf(each) };
      } else if (apart.has(each)) {
        each.relevanceBoost = BOOSTS.apart;
      } else if (!each.parent.isProject() && !each.parent.parent.isProject()) {
        each.relevanceBoost = BOOSTS.member;
      }
    });
  });
}

/** TypeDoc's own query matches any one of the words, even "a", and throws on a colon. */
export async function replaceQuery(site) {
  const path = join(site, "assets/main.js");
  const script = await readFile(path, "utf8");
  if (!TYPEDOC_QUERY.test(script)) {
    throw new Refusal("TypeDoc's search has changed. Fix scripts/reference/search.mjs.");
  }
  await writeFile(
    path,
    script.replace(TYPEDOC_QUERY, (_, typed) => `(${queryOf})(${typed})`),
  );
}

/** Runs in the browser: a query for lunr that requires each word, and prefers whole words. */
function queryOf(typed) {
  const filler = /^(an?|the|i|my|to|of|in|on|for|with|is|are|do|does|can|how|what|why|when)$/i;
  const words = typed.match(/\w+(?:[.:]\w+)*/g) ?? [];
  const telling = words.filter((word) => !filler.test(word));
  return (telling.length > 0 ? telling : words)
    .map((word) => word.replaceAll(":", "\\:"))
    .map((word) => `+*${word}* ${word}^3`)
    .join(" ");
}

function isWithin({ parent }, owners) {
  return parent !== undefined && (owners.has(parent) || isWithin(parent, owners));
}

function headingsOf(document) {
  const text = document.content.map((part) => part.text).join("");
  return text.match(/^#+ .+$/gm)?.join("\n") ?? "";
}
