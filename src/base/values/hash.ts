/**
 * The 32-bit FNV-1a hash (http://www.isthe.com/chongo/tech/comp/fnv/) of an ASCII text. `before`
 * continues a hash: `hash(b, hash(a))` is `hash(a + b)`.
 */
export function hash(text: string, before = 0x811c9dc5): number {
  let value = before | 0;
  for (let index = 0; index < text.length; index += 1) {
    value = Math.imul(value ^ text.charCodeAt(index), 0x01000193);
  }
  return value >>> 0;
}
