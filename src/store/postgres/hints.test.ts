import { hash } from "node:crypto";
import { expect, test } from "vitest";
import { del } from "../part.ts";
import { type Announcement, HintCipher } from "./hints.ts";

/** As the server announces a commit of these keys. */
function announce(writer: HintCipher, keys: readonly string[], revision: number): Announcement {
  const { hint = "", seal } = writer.write([{ guards: [], writes: keys.map(del) }]) ?? {};
  return { revision, hint, signature: hash("sha256", `${seal}${revision}`) };
}

test("each hint can be read alone, whatever its length", () => {
  const [writer, reader] = [new HintCipher("secret"), new HintCipher("secret")];
  for (let n = 1; n <= 1_000; n += 1) {
    const keys = ["a", "b", " "].map((letter) => letter.repeat(n));
    expect(reader.read(announce(writer, keys, n))?.keys.map(({ key }) => key)).toEqual(keys);
  }
});

test("a signature holds only for its secret, revision and hint", () => {
  const cipher = new HintCipher("secret");
  const announced = announce(cipher, ["a"], 7);
  expect(cipher.read(announced)?.keys).toEqual([{ key: "a", isDeleted: false }]);
  expect(new HintCipher("other").read(announced)).toBeUndefined();
  expect(cipher.read({ ...announced, revision: 8 })).toBeUndefined();
  expect(cipher.read({ ...announced, hint: announce(cipher, ["b"], 7).hint })).toBeUndefined();
});
