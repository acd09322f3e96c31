/**
 * `etask store copy` closes the store that it copies from, so that no process keeps using it. For
 * that it rewrites the key `meta`, which holds the store's layout. The added fields, the marker,
 * say where the store has moved.
 *
 * compat(data): the rewritten `meta` has a layout that no release reads, so that older releases
 * refuse the store too.
 */
import { COMMON, type Decoder, decodeObject, decoder, type RecordOf } from "./record-schema.ts";
import { encodeRecord } from "./records.ts";

/** The layout of a store that has moved. */
export const LAYOUT_MOVED = 1_000;

const MARKER = {
  /** The URL of the target, without credentials. */
  movedTo: "text",
  /** Also stored in an unfinished target, so that a second run recognizes it. */
  copyId: "id",
  formerSchema: "whole",
} as const;

/** The fields that the marker adds to `meta`. */
export interface MovedMarker extends RecordOf<typeof MARKER> {}

/** Reads the marker from a `meta` with {@link LAYOUT_MOVED}. */
export const decodeMarker: Decoder<MovedMarker> = decoder(COMMON, MARKER);

/** `meta` with a marker. All of its other fields are kept. */
export function withMarker(meta: Uint8Array, movedTo: string, copyId: string): Uint8Array {
  const fields = decodeObject(meta);
  const formerSchema = fields.schema;
  return encodeRecord({ ...fields, schema: LAYOUT_MOVED, movedTo, copyId, formerSchema });
}

/** `meta` as it was before {@link withMarker}. */
export function withoutMarker(meta: Uint8Array): Uint8Array {
  const { movedTo: _to, copyId: _id, formerSchema, ...fields } = decodeObject(meta);
  return encodeRecord({ ...fields, schema: formerSchema });
}
