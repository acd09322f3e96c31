/** Splits a text that etask has written into its sentences, without their periods. */
export function sentencesOf(text: string): [string, ...string[]] {
  const [first = "", ...rest] = text.replace(/\.$/, "").split(/\. (?=[A-Z])/);
  return [first, ...rest];
}
