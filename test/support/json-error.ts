/** What this runtime's parser says of a text that is not JSON. Node and Bun word it differently. */
export function jsonErrorOf(text: string): string {
  try {
    JSON.parse(text);
  } catch (error) {
    return Object(error).message;
  }
  throw new Error(`${text} is JSON.`);
}
