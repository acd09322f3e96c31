// Decides what the site's search finds, and in which order.

/** How much a word counts in a page's entry on the contents page, and in its headings. */
const WEIGHTS = { topics: 10, headings: 5 };
/** A page answers more questions than an export, and an export more than one of its members. */
const BOOSTS = { page: 10, apart: 0.2, member: 0.3 };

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

function isWithin({ parent }, owners) {
  return parent !== undefined && (owners.has(parent) || isWithin(parent, owners));
}

function headingsOf(document) {
  const text = document.content.map((part) => part.text).join("");
  return text.match(/^#+ .+$/gm)?.join("\n") ?? "";
}
