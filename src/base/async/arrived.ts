/**
 * Types that describe what JSON does to a value. Inputs and results are stored as JSON, so a
 * handler that returns `{ at: Date }` gives its caller `{ at: string }`. `Arrived<T>` computes that
 * type, and most other types here are its cases. `OnlyIfChanged`, `ArrivesSo` and `InputMistake`
 * let the overloads that define a task detect such a change. This file has no runtime code.
 */

/**
 * The type of a value after its round trip through the store as JSON. A value with a `toJSON`
 * method becomes what that returns, so a `Date` arrives as text. An instance of a class arrives
 * without its methods. The results of `ctx.map` arrive as a list.
 *
 * A `bigint` arrives as text too, but has the type `string | bigint`, so that the compiler refuses
 * `cents + fee`, which would join the digits. Convert it with `BigInt(cents)` or `String(id)`.
 */
export type Arrived<T> = unknown extends T ? T : ArrivedCase<T, JsonValue | KeptAlternatives<T>>;

/**
 * Converts each member of a union. Members that are assignable to `Kept` stay as they are, which
 * also stops the recursion on a type that is itself recursive JSON.
 */
type ArrivedCase<T, Kept> = T extends Kept
  ? T
  : T extends { toJSON(key?: never): infer Written }
    ? Arrived<Written>
    : T extends AsyncIterable<unknown> & { toArray(): Promise<infer List> }
      ? Arrived<List>
      : T extends readonly unknown[]
        ? ArrivedList<T>
        : T extends Method
          ? undefined
          : T extends object
            ? ArrivedFields<T>
            : T extends bigint
              ? string | bigint
              : T;

/**
 * Converts an object. A class or an interface loses its methods. In the type of an object literal,
 * a function-valued field stays and becomes `undefined`.
 */
type ArrivedFields<T> =
  T extends Record<string, unknown>
    ? { [Field in keyof T]: Arrived<T[Field]> }
    : { [Field in keyof T as DataField<Field, T[Field]>]: Arrived<T[Field]> };

type Method = (...args: never) => unknown;

/**
 * The name of a field, or `never` for a method. The last three lines alone would say that, but the
 * compiler leaves them undecided if `Value` depends on a type parameter, and generic code could not
 * read the field. So the first test asks whether `Value` is as callable as its mapped copy, which
 * never is. Wrapped in `{ is }`, the two unevaluated answers can be compared even then.
 */
type DataField<Field, Value> = { is: [Value] extends [Method] ? true : false } extends (
  Field extends PropertyKey
    ? { is: [MappedCopy<Value>] extends [Method] ? true : false }
    : never
)
  ? Field
  : Value extends Method
    ? never
    : Field;

type MappedCopy<Value> = { [Field in keyof Value]: Value[Field] };

/**
 * Converts a plain array, a tuple, or an array with further fields, in this order. A plain array is
 * written as `X[]`, which the compiler expands lazily, as a recursive type needs; it would expand a
 * mapped type at once.
 */
type ArrivedList<T extends readonly unknown[]> = T[number][] extends T
  ? T extends unknown[]
    ? Arrived<T[number]>[]
    : readonly Arrived<T[number]>[]
  : IsTuple<T> extends true
    ? { [Index in keyof T]: Arrived<T[Index]> }
    : Arrived<T[number]>[] & UnlessEmpty<Brands<T>> & UnlessEmpty<Positions<T>>;

/**
 * Tells a tuple from an array with further fields: mapping over a tuple gives a tuple, while
 * mapping over the other also replaces its methods, so the result is no array.
 */
type IsTuple<T> = { [Index in keyof T]: null } extends readonly unknown[] ? true : false;

type UnlessEmpty<Fields> = keyof Fields extends never ? unknown : Fields;

/** Of `Id[] & { count: number; __brand: "ids" }`, only `__brand` stays, as it is only a type. */
type Brands<T> = { [Field in keyof T as BrandField<Field, T[Field]>]: T[Field] };

/** A brand has a symbol or a name such as `__brand` as its key, or a constant as its value. */
type BrandField<Field, Value> = Field extends keyof unknown[] | `${number}`
  ? never
  : Field extends symbol | `__${string}`
    ? Field
    : [Value] extends [string | symbol | true]
      ? string extends Value
        ? never
        : Field
      : never;

/** The known items and length of a branded tuple, or of a list such as `Item[] & { 0: Item }`. */
type Positions<T extends readonly unknown[]> = {
  [Field in keyof T as PositionField<Field, T["length"]>]: Arrived<T[Field]>;
};

/** Keeps the keys `0`, `"1"` and so on, and `length` if it is a constant such as 2. */
type PositionField<Field, Length> = number extends (Field extends "length" ? Length : Field)
  ? never
  : Extract<Field, number | `${number}` | "length">;

type JsonValue =
  | string
  | number
  | boolean
  | null
  | undefined
  | readonly JsonValue[]
  | { readonly [key: string]: JsonValue };

/**
 * Members of a union that keep their types although they are not JSON: file contents, and the
 * `bigint` in `number | bigint`. SQLite's drivers type an id like that, but return a number by
 * default.
 */
type KeptAlternatives<Union> = FileContent<Union> | (number extends Union ? bigint : never);

/**
 * Message types, such as those of the `ai` package, accept a file as a string, as bytes or as a
 * tagged URL. These alternatives keep their types, or no message could be an input or a result.
 */
type FileContent<Union> =
  | (string | Uint8Array extends Union ? Uint8Array | ArrayBuffer : never)
  | ([Union] extends [TaggedUrl | null | undefined] ? never : TaggedUrl);

type TaggedUrl = { readonly type: "url"; readonly url: URL };

/**
 * Intersect a parameter with this so that its overload matches only if JSON changes the type of the
 * result or progress. Generic code, where that is not known, gets the next overload. A plain
 * `never` would leave the parameters of the definition's later functions without types.
 */
export type OnlyIfChanged<Out, Progress> = [
  Out,
  Progress,
  Arrived<Out>,
  Arrived<Progress>,
] extends [Arrived<Out>, Arrived<Progress>, Out, Progress] // Each is assignable both ways.
  ? unknown extends Out
    ? unknown
    : { readonly unchanged: never } // No argument has this field, so the overload is skipped.
  : unknown; // Adds no requirement, so the overload matches.

/** Whether an input arrives as its type says; a `Date` does not, it is text by then. */
export type ArrivesSo<In> = [Arrived<In>] extends [In | BigIntsAsText<In>] ? true : false;

/**
 * `T` with each `bigint` widened to `bigint | string`, so that `ArrivesSo` tolerates it. An input
 * with a `bigint` is refused at run time, so a handler never gets a string in its place.
 */
type BigIntsAsText<T> = T extends JsonValue | Method
  ? T
  : T extends bigint
    ? T | string
    : T extends readonly (infer Item)[]
      ? Item[] extends T
        ? readonly BigIntsAsText<Item>[]
        : { [Index in keyof T]: BigIntsAsText<T[Index]> }
      : T extends object
        ? { [Field in keyof T]: BigIntsAsText<T[Field]> }
        : T;

/** The compiler's error message for a handler whose input type JSON would change. */
export interface InputMistake {
  readonly "a Date in the input arrives as a string: type it as string in run, or use a schema such as z.coerce.date()": never;
}
