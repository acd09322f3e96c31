import { encrypt } from "../../../src/codec/index.ts";

export const KEY_A = Buffer.alloc(32, "a").toString("base64");
export const KEY_B = Buffer.alloc(32, "b").toString("base64");

/** The options of an app or agent that has these keys. */
export function withKeys(...keys: string[]) {
  return { codec: encrypt({ keys }) };
}
