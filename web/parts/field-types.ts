/** The types of values in forms. Each is read by the same function as in the command. */

import { requireExactNumbers } from "../../src/base/values/exact-numbers.ts";

/** How a field turns text into a value and back. The server checks each setting's own range. */
export interface FieldType<T = unknown> {
  /** @throws Error that says what is wrong with the text. */
  read(text: string): T;
  /** Text that `read` turns into exactly this value. */
  write(value: T): string;
  /** The value in words, shown before it is saved; absent if text has only one meaning. */
  explain?(value: T): string;
}

/** Any text. */
export const TEXT: FieldType<string> = { read: (text) => text.trim(), write: (text) => text };

/** Any JSON value. */
export const JSON_VALUE: FieldType = {
  read: (text) => {
    let value: unknown;
    try {
      value = JSON.parse(text);
    } catch (error) {
      // The browser says what is wrong and where.
      throw new Error(`This is not valid JSON. ${(error as Error).message}`);
    }
    requireExactNumbers("The input", text);
    return value;
  },
  write: (value) => JSON.stringify(value, null, 2),
};
