/**
 * If an app has a codec, for example for encryption, inputs and results are stored encoded. An
 * *envelope* is the JSON object that is stored in place of such a value. A process without the
 * codec's key cannot read it, but can still copy it from record to record.
 */

/** No payload may have a field of this name, so no user's value passes for an envelope. */
export const ENVELOPE_FIELD = "$etask.encoded";

/** What people see in place of a value that this process cannot decode. */
export const ENCRYPTED = "encrypted";

/** An encoded value, with its task's name and tags at the time of encoding; tags may change. */
export interface Envelope {
  /** The codec's bytes in base64. */
  readonly [ENVELOPE_FIELD]: string;
  readonly name: string;
  readonly tags?: readonly string[];
}

const MARKER = Buffer.from(`"${ENVELOPE_FIELD}"`);

/** Whether a stored value is encoded. */
export function isEnvelope(value: unknown): value is Envelope {
  return typeof value === "object" && value !== null && ENVELOPE_FIELD in value;
}

/** False if the bytes of a record contain no envelope. Far cheaper than parsing them. */
export function mayHaveEnvelope({ buffer, byteOffset, byteLength }: Uint8Array): boolean {
  return Buffer.from(buffer, byteOffset, byteLength).includes(MARKER);
}

/** A stored value for display: the value itself, or the word "encrypted" for an envelope. */
export function shownPayload(value: unknown): unknown {
  return isEnvelope(value) ? ENCRYPTED : value;
}
