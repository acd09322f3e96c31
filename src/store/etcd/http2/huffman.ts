/** Decodes the Huffman-coded strings in the response headers of the etcd driver's HTTP/2 client. */

/**
 * The Huffman code of HTTP/2 header fields: RFC 7541, appendix B. It is canonical, so the lengths
 * of its codes define it completely: one digit in base 36 for each byte.
 */
const LENGTHS =
  "dnsssssssoussussssssssusssssssss6aacd68baa8b8666555666666678f6cad677777777777777777777" +
  "77878djde6f56565666577666567655677777fbedskmkkmmmnmnnnnnonoomnonnnnlmnmnnomlkmmnnlnmmo" +
  "lmnnllmlnmnnkmmmnmmnqqkjmnmpqqqrrqopjlqrrqrollqqsrrrkoklmllnmmppooqnqrqqrrrrrsrrrrrq";

const LENGTH_MAX = 30;

/** Codes of one length are consecutive numbers: the first one, and the symbols in order. */
interface Level {
  readonly first: number;
  readonly symbols: readonly number[];
}

/** The codes of each length, indexed by that length in bits. */
const LEVELS: readonly Level[] = levelsOf(Array.from(LENGTHS, (digit) => parseInt(digit, 36)));

function levelsOf(lengths: readonly number[]): Level[] {
  const levels: Level[] = [];
  let first = 0;
  for (let length = 0; length <= LENGTH_MAX; length += 1) {
    const symbols = [...lengths.keys()].filter((symbol) => lengths[symbol] === length);
    levels.push({ first, symbols });
    first = (first + symbols.length) * 2;
  }
  return levels;
}

/** Decodes a text. @throws RangeError when `bytes` are not valid. */
export function decodeHuffman(bytes: Uint8Array): string {
  const text: number[] = [];
  let code = 0;
  let length = 0;
  for (const byte of bytes) {
    for (let bit = 7; bit >= 0; bit -= 1) {
      code = code * 2 + ((byte >> bit) & 1);
      length += 1;
      const level = LEVELS[length];
      if (level === undefined) throw new RangeError("A header field has no valid Huffman code.");
      const symbol = level.symbols[code - level.first];
      if (symbol === undefined) continue;
      text.push(symbol);
      code = 0;
      length = 0;
    }
  }
  // The remaining bits pad the last byte.
  return Buffer.from(text).toString("latin1");
}
