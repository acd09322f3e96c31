/**
 * With a codec, a store can be read with user data decoded, or as it is stored. These two types let
 * the compiler refuse the wrong one. Code that works with either takes a `Store`.
 */
import type { Store } from "./store.ts";

declare const VIEW: unique symbol;

/** Reads user data decoded. It comes from `decodingStore`. */
export type PlainStore = Store & { readonly [VIEW]: "plain" };

/** Reads user data as it is stored, and so calls no codec. Every opened store is one. */
export type EncodedStore = Store & { readonly [VIEW]?: "encoded" };

/** Which of the two types `S` has. */
export type ViewOf<S extends Store> = S extends PlainStore ? PlainStore : EncodedStore;

/** Types a decorator that leaves values unchanged as the view below it. */
export function sameView<S extends Store>(_below: S, decorator: Store): ViewOf<S> {
  return decorator as ViewOf<S>;
}

/** The store of a caller that has no codec. */
export function withoutCodec(store: EncodedStore): PlainStore {
  return store as Store as PlainStore;
}
