/**
 * Classifies and marks the content of the AI SDK's chat messages, on servers and in browsers. The
 * SDK builds a message and its *parts* from a stream of *chunks*.
 *
 * An application can add data parts (`data-…`) and metadata to the model's reply. And it can hide
 * parts: these are stored with a message and given to the model, but never sent to a browser.
 */

interface Typed {
  readonly type: string;
}

/** Whether a chunk is a data part or metadata that stays in its message. */
export function isDataOrMetadata(chunk: Typed): boolean {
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
 * Packs the results of the application's `messageMetadata` callback into an existing chunk, instead
 * of writing chunks of their own. A replayed workflow skips as many writes as are already stored,
 * so the number of writes must not depend on what the callback returns.
 */
export function withMetadata<Chunk extends Typed>(chunk: Chunk, values: readonly unknown[]): Chunk {
  return values.length === 0 ? chunk : { ...chunk, etaskMetadata: values };
}

/** Reverses {@link withMetadata}: returns the chunk and a `message-metadata` chunk per value. */
export function unpackMetadata<Chunk extends Typed>(chunk: Chunk): Chunk[] {
  const { etaskMetadata: values, ...rest } = Object(chunk);
  if (!Array.isArray(values)) return [chunk];
  const metadata = values.map((messageMetadata) => ({ type: "message-metadata", messageMetadata }));
  // Metadata must lie within its message, so after the chunk that starts it.
  return rest.type === "start" ? [rest, ...metadata] : [...metadata, rest];
}

/** Whether a chunk or part is a model's reasoning. */
export function isReasoning({ type }: Typed): boolean {
  return type.startsWith("reasoning");
}

/**
 * Marks a message part as hidden, in `providerMetadata` because the SDK's validation keeps that.
 */
export function markHidden<Part extends Typed>(part: Part): Part {
  const { providerMetadata } = Object(part);
  return { ...part, providerMetadata: { ...providerMetadata, etask: { hidden: true } } };
}

/** A stored message as a model gets it: without the markers of {@link markHidden}. */
export function withoutHiddenMarks<Message>(message: Message): Message {
  const { parts } = Object(message);
  if (!Array.isArray(parts)) return message;
  const bare = parts.map((part) => {
    const { etask, ...others } = part?.providerMetadata ?? {};
    if (!etask?.hidden) return part;
    return { ...part, providerMetadata: Object.keys(others).length > 0 ? others : undefined };
  });
  return { ...message, parts: bare };
}

/** A stored message without its hidden parts, as it may be sent to a browser. */
export function withoutHidden<Message extends object>(message: Message): Message {
  const { parts } = Object(message);
  if (!Array.isArray(parts)) return message;
  return { ...message, parts: parts.filter((part) => !part?.providerMetadata?.etask?.hidden) };
}
