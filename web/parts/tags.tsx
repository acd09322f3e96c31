import { printable } from "../../src/base/text/printable.ts";
import { linkInRange } from "../state.ts";

/** The address of the list of a tag's tasks. */
export function linkToTag(tag: string): string {
  return linkInRange("tasks", undefined, { tag });
}

/** Tags, each a link to the list of its tasks. */
export function Tags({ of = [] }: { readonly of: readonly string[] | undefined }) {
  if (of.length === 0) return null;
  return (
    <span class="tags">
      {of.map((tag) => (
        <a key={tag} href={linkToTag(tag)} title={`Tasks with the tag ${printable(tag)}`}>
          {printable(tag)}
        </a>
      ))}
    </span>
  );
}
