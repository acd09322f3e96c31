/** The charset that a byte-order mark at the start of `bytes` stands for, if there is one. */
export function markedCharset([first, second, third]: Uint8Array): string | undefined {
  if (first === 0xff && second === 0xfe) return "utf-16le";
  if (first === 0xfe && second === 0xff) return "utf-16be";
  return first === 0xef && second === 0xbb && third === 0xbf ? "utf-8" : undefined;
}

/** Detects UTF-16 by its byte-order mark, or by the zero byte in a first character of ASCII. */
export function encodingOf(bytes: Uint8Array): string {
  return (
    markedCharset(bytes) ?? (bytes[1] === 0 ? "utf-16le" : bytes[0] === 0 ? "utf-16be" : "utf-8")
  );
}
