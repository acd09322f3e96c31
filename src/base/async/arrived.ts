/**
 * What a type becomes on the way through the store, which is JSON: what has a `toJSON` method is
 * what that returns, so a `Date` arrives as text. The results of `ctx.map` arrive as a list.
 */
export type Arrived<T> = unknown extends T ? T : ArrivedCase<T, JsonValue | FileContent<T>>;

/** Converts each case of a union. `Kept` stays as it is, which also ends a recursive JSON type. */
type ArrivedCase<T, Kept> = T extends Kept
  ? T
  : T extends { toJSON(key?: never): infer Written }
    ? Arrived<Written>
    : T extends AsyncIterable<unknown> & { toArray(): Promise<infer List> }
      ? Arrived<List>
      : T extends readonly unknown[]
        ? ArrivedList<T>
        : T extends object
          ? { [Field in keyof T]: Arrived<T[Field]> }
          : T;

/** The compiler expands a mapped array at once, but `X[]` lazily, as a recursive type needs. */
type ArrivedList<T extends readonly unknown[]> = T[number][] extends T
  ? T extends unknown[]
    ? Arrived<T[number]>[]
    : readonly Arrived<T[number]>[]
  : { [Index in keyof T]: Arrived<T[Index]> };

type JsonValue =
  | string
  | number
  | boolean
  | null
  | undefined
  | readonly JsonValue[]
  | { readonly [key: string]: JsonValue };

/**
 * Message types, such as those of the `ai` package, accept a file as a string, as bytes or as a
 * tagged URL. These alternatives keep their types, or no message could be an input or a result.
 */
type FileContent<Union> =
  | (string | Uint8Array extends Union ? Uint8Array | ArrayBuffer : never)
  | ([Union] extends [TaggedUrl | null | undefined] ? never : TaggedUrl);

type TaggedUrl = { readonly type: "url"; readonly url: URL };

/**
 * Goes with the parameter of a signature that is only for tasks whose results or details arrive as
 * something else than they were. Generic code, where that is not known, gets the next signature.
 * A plain `never` would leave the parameters of the definition's later functions without types.
 */
export type OnlyIfChanged<Out, Progress> = [Out, Progress] extends [Arrived<Out>, Arrived<Progress>]
  ? unknown extends Out
    ? unknown
    : { readonly unchanged: never }
  : unknown;

/** Whether an input arrives as its type says; a `Date` does not, it is text by then. */
export type ArrivesSo<In> = [Arrived<In>] extends [In] ? true : false;

/** What the compiler says of a handler that wants an input which does not arrive so. */
export interface InputMistake {
  readonly "a Date in the input arrives as a string: type it as string in run, or use a schema such as z.coerce.date()": never;
}
