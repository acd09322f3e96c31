import { PassThrough, Writable } from "node:stream";
import { runInNewContext } from "node:vm";
import { expect, onTestFinished, test } from "vitest";
import { outputOf, payloadOf } from "./payload.ts";

const RULES = { what: "result", bytesMax: 1_000 };

class Entity {
  readonly id = 7;
  readonly at = new Date(0);
  readonly parsers = [Number, Symbol("s")];
  readonly reload = () => this;
  readonly #secret = "s";
  get label(): string {
    return this.#secret;
  }
}
class Empty {
  readonly id: number | undefined = undefined;
  save(): void {}
}
class Page {
  readonly items = [1];
  [Symbol.iterator]() {
    return this.items.values();
  }
}
class Tagged {
  readonly id = 7;
  readonly [Symbol.toStringTag] = "Tagged";
}

test.each<[string, unknown]>([
  ["an entity", new Entity()],
  ["entities in a plain value", { rows: [new Entity()] }],
  ["an instance that toJSON returns", { toJSON: () => new Entity() }],
  ["an instance of another realm", runInNewContext("new (class Row { id = 1 })()")],
  ["an instance without content", new Empty()],
  ["an iterable with public items", new Page()],
  ["an instance with a tag", new Tagged()],
  ["a field that is not enumerable", Object.defineProperty(new Entity(), "db", { value: 1 })],
  ["a plain object with a method", { id: 1, save() {} }],
  ["an invalid date", [new Date(Number.NaN)]],
])("output: %s is copied as JSON.stringify writes it, but is no input", (_, value) => {
  expect(outputOf(value, RULES)).toStrictEqual(JSON.parse(JSON.stringify(value)));
  expect(() => payloadOf(value, RULES)).toThrow("cannot be stored as JSON");
});

test("output: NaN and Infinity stay", () => {
  expect(outputOf([0 / 0, { most: 1 / 0 }], RULES)).toEqual([0 / 0, { most: 1 / 0 }]);
  expect(outputOf(0 / 0, RULES)).toBeNaN();
});

test("output: a BigInt keeps every digit", () => {
  expect(outputOf({ id: 2n ** 64n }, RULES)).toEqual({ id: "18446744073709551616" });
});

class Private {
  readonly #cents = 5;
  format(): string {
    return `${this.#cents}`;
  }
}
class Getters {
  get cents(): number {
    return 5;
  }
}
class Closure {
  readonly cents = () => 5;
}
class Bag {
  readonly size = 1;
  readonly #items = [1];
  [Symbol.iterator]() {
    return this.#items.values();
  }
}
const polyfill = Object.assign(new Getters(), { size: 0, [Symbol.toStringTag]: "Response" });
const THEN = "then";

test.each<[string, object, string]>([
  ["a Map with a field", Object.assign(new Map(), { name: "a" }), "Object.fromEntries"],
  ["a Set", new Set([1]), "pass an array"],
  ["a WeakMap", new WeakMap(), "type WeakMap"],
  ["a Response", new Response("a"), "json() or text()"],
  ["a polyfill of Response", polyfill, "type Getters"],
  ["Headers", new Headers({ a: "b" }), "type Headers"],
  ["URLSearchParams", new URLSearchParams("a=b"), "type URLSearchParams"],
  ["a Blob", new Blob(["a"]), "type Blob"],
  ["a web stream", new ReadableStream(), "type ReadableStream"],
  ["a readable stream", new PassThrough(), "type PassThrough"],
  ["a writable stream", new Writable(), "type Writable"],
  ["an iterator", [1].values(), "cannot be stored"],
  ["a promise", Promise.resolve(), "await it first"],
  ["a query that has not run", Object.assign(new Entity(), { [THEN]() {} }), "await it first"],
  ["a plain thenable", { spec: {}, [THEN]() {} }, "await it first"],
  ["an error with a field", Object.assign(new Error("a"), { code: 1 }), "pass its message"],
  ["a regular expression", /a/, "type RegExp"],
  ["bytes", Uint8Array.of(1), "base64"],
  ["an ArrayBuffer", new ArrayBuffer(1), "type ArrayBuffer"],
  ["private fields", new Private(), "type Private"],
  ["getters of a base class", Object.create(new Getters()), "type Getters"],
  ["closures", new Closure(), "type Closure"],
  ["a collection with private items", new Bag(), "type Bag"],
])("output: %s is refused, also inside an instance", (_, value, advice) => {
  const holder = Object.assign(new Entity(), { value });
  expect(() => outputOf(holder, RULES)).toThrow(/^result\.value cannot be stored as JSON/);
  expect(() => outputOf(value, RULES)).toThrow(advice);
});

test("output: a function, a cycle and too many bytes are refused", () => {
  expect(() => outputOf(() => 1, RULES)).toThrow("it is a function");
  const order = Object.assign(new Empty(), { lines: [{}] });
  order.lines = [Object.assign(new Empty(), { order })];
  expect(() => outputOf(order, RULES)).toThrow(/^result\.lines\[0\]\.order .*circular/);
  const large = Object.assign(new Entity(), { text: "x".repeat(1_000) });
  expect(() => outputOf(large, RULES)).toThrow("at most 1000 are allowed");
});

test("output: a BigInt is written by the toJSON that a program has given it", () => {
  Reflect.set(BigInt.prototype, "toJSON", function (this: bigint) {
    return Number(this);
  });
  onTestFinished(() => void Reflect.deleteProperty(BigInt.prototype, "toJSON"));
  expect(outputOf({ count: 7n }, RULES)).toEqual({ count: 7 });
});

test("output: an iterator is refused with the way to convert it", () => {
  expect(() => outputOf(new Map([[1, 2]]).values(), RULES)).toThrow("convert it with Array.from");
});
