/** Quoted or bracketed text, whose periods end no sentence; or else the gap between two. */
const GAP = /"[^"]*"|\([^()]*\)|(?<!\b[a-z])\. (?=[A-Z])/g;

/** Splits a text after its first sentence. The rest is empty if there is only one. */
export function splitFirstSentence(text: string): readonly [first: string, rest: string] {
  const gap = [...text.matchAll(GAP)].find(([match]) => match === ". ");
  return gap ? [text.slice(0, gap.index), text.slice(gap.index + 2)] : [text, ""];
}
