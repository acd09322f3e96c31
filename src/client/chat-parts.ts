/** What an application adds to a message, and what it keeps from pages. Runs in browsers too. */

interface Typed {
  readonly type: string;
}

/** Whether a chunk is a data part or metadata that stays in its message. */
export function isAddition(chunk: Typed): boolean {
  return chunk.type === "message-metadata" || (isData(chunk) && !isTransient(chunk));
}

/** Whether a chunk is a data part. */
export function isData({ type }: Typed): boolean {
  return type.startsWith("data-");
}

/** Whether a chunk is a data part that only `onData` gets. */
export function isTransient(chunk: Typed): boolean {
  return isData(chunk) && Boolean(Object(chunk).transient);
}

/**
 * A chunk that carries the results of `messageMetadata`. A replay skips as many writes as are
 * stored, so their number must not depend on what that function returns.
 */
export function withMetadata<Chunk extends Typed>(chunk: Chunk, values: readonly unknown[]): Chunk {
  return values.length === 0 ? chunk : { ...chunk, etaskMetadata: values };
}

/** The SDK's chunks for one of {@link withMetadata}. */
export function unpacked<Chunk extends Typed>(chunk: Chunk): Chunk[] {
  const { etaskMetadata: values, ...rest } = Object(chunk);
  if (!Array.isArray(values)) return [chunk];
  const metadata = values.map((messageMetadata) => ({ type: "message-metadata", messageMetadata }));
  return rest.type === "start" ? [rest, ...metadata] : [...metadata, rest];
}

/**
 * Whether a part of the stream has changed more than the SDK's `reset-step` takes back: the
 * metadata, or a data part from before the entry `stepStart`.
 */
export function outlastsReset(
  entries: readonly { readonly part: string; readonly chunk: Typed }[],
  part: string,
  stepStart: number,
): boolean {
  const earlier = new Set(
    entries.slice(0, Math.max(stepStart, 0)).map(({ chunk }) => keyOf(chunk)),
  );
  earlier.delete(undefined);
  return entries.some(
    ({ part: each, chunk }) =>
      each === part && (chunk.type === "message-metadata" || earlier.has(keyOf(chunk))),
  );
}

/** Equal for data parts that replace each other. */
function keyOf(chunk: Typed): string | undefined {
  const { id = null } = Object(chunk);
  return isData(chunk) && id !== null ? JSON.stringify([chunk.type, id]) : undefined;
}

/** Whether a chunk or part is a model's reasoning. */
export function isReasoning({ type }: Typed): boolean {
  return type.startsWith("reasoning");
}

/** The part with a marker that keeps it from pages. The SDK's validation keeps this field. */
export function hidden<Part extends Typed>(part: Part): Part {
  const { providerMetadata } = Object(part);
  return { ...part, providerMetadata: { ...providerMetadata, etask: { hidden: true } } };
}

/** A stored message as a model gets it: without the markers of {@link hidden}. */
export function unmarked<Message>(message: Message): Message {
  const { parts } = Object(message);
  if (!Array.isArray(parts)) return message;
  const bare = parts.map((part) => {
    const { etask, ...others } = part?.providerMetadata ?? {};
    if (!etask?.hidden) return part;
    return { ...part, providerMetadata: Object.keys(others).length > 0 ? others : undefined };
  });
  return { ...message, parts: bare };
}

/** A stored message as pages may get it. */
export function withoutHidden<Message extends object>(message: Message): Message {
  const { parts } = Object(message);
  if (!Array.isArray(parts)) return message;
  return { ...message, parts: parts.filter((part) => !part?.providerMetadata?.etask?.hidden) };
}
