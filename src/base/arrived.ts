/**
 * What a type becomes on the way through the store, which is JSON: what has a `toJSON` method is
 * what that returns, so a `Date` arrives as text. The results of `ctx.map` arrive as a list.
 */
export type Arrived<T> = unknown extends T
  ? T
  : T extends string | number | boolean | null | undefined
    ? T
    : T extends { toJSON(key?: never): infer Written }
      ? Arrived<Written>
      : T extends AsyncIterable<unknown> & { toArray(): Promise<infer List> }
        ? Arrived<List>
        : T extends object
          ? { [Member in keyof T]: Arrived<T[Member]> }
          : T;

/**
 * Goes with the parameter of a signature that is only for tasks whose results or details arrive as
 * something else than they were. Generic code, where that is not known, gets the next signature.
 */
export type OnlyIfChanged<Out, Progress> = [Out, Progress] extends [Arrived<Out>, Arrived<Progress>]
  ? unknown extends Out
    ? unknown
    : never
  : unknown;

/** Whether an input arrives as its type says; a `Date` does not, it is text by then. */
export type ArrivesSo<In> = [Arrived<In>] extends [In] ? true : false;

/** What the compiler says of a handler that wants an input which does not arrive so. */
export interface InputMistake {
  readonly "a Date in the input arrives as a string: type it as string in run, or use a schema such as z.coerce.date()": never;
}
