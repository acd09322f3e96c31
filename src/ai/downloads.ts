/**
 * Downloads the files that a prompt refers to by URL, for `runAgent`.
 *
 * The AI SDK normally downloads them before each model call. In a workflow it would do that again
 * in every replay, when the URL may be gone. So the SDK gets a download function that only notes
 * the URLs (`noteUrls`), and the real download happens inside the workflow step of the model
 * call (`withDownloadedFiles`), which a replay skips.
 *
 * An attachment is a file whose URL a chat's user has sent from the browser. If an attachment of an
 * earlier message is permanently unavailable, a short text replaces it, so that the chat can
 * continue.
 */

import { FinalError } from "../task/failure.ts";
import { ai, type Model, type ModelParams, type ModelPart } from "./sdk.ts";

type Prompt = ModelParams["prompt"];
type Answer = Awaited<ReturnType<Model["doStream"]>>;
type DownloadRequest = Parameters<ai.Experimental_DownloadFunction>[0][number];

/** The fields of a prompt under which files can be nested. */
const NESTING_FIELDS = ["content", "output", "value"];

const ATTACHMENT_BYTES_MAX = 32 * 2 ** 20;
/** The part that replaces an unavailable attachment. */
const GONE_NOTICE = { type: "text", text: "[The attached file is no longer available.]" };
const TEMPORARY_STATUSES = [408, 409, 425, 429];

/**
 * Creates the download function for attachments. It refuses redirects, because the chat's
 * `allowUrl` option has checked only the first URL.
 */
async function attachmentDownload(): Promise<ReturnType<typeof ai.createDownload>> {
  await requireFetchOption();
  return ai.createDownload({
    maxBytes: ATTACHMENT_BYTES_MAX,
    async fetch(url, init) {
      const response = await fetch(url, { ...init, redirect: "manual" });
      if (response.status < 300 || response.status >= 400) return response;
      await response.body?.cancel();
      const message = "An attachment's URL redirects. Allow only URLs that serve their file.";
      throw new ai.DownloadError({ url: String(url), statusCode: response.status, message });
    },
  });
}

/**
 * Throws if the SDK is too old to support the option `fetch`, and so would follow redirects. Those
 * versions also throw when their download function gets a list of URLs, which is how this detects
 * them.
 */
async function requireFetchOption(): Promise<void> {
  try {
    await ai.createDownload()([]);
  } catch {
    throw new FinalError(
      "Downloading a chat's attachment needs version 7.0.171 or newer of the package ai, but an " +
        "older one is installed. Run: npm install ai@7",
    );
  }
}

/** The downloads of one call of `runAgent`. */
export class Downloads {
  /** The user's own `experimental_download`, which replaces the SDK's download function. */
  readonly #custom: ai.Experimental_DownloadFunction | undefined;
  /** The URLs that the SDK has asked for, each with whether the model can fetch it itself. */
  readonly #notedUrls = new Map<string, boolean>();
  /** The URLs of earlier attachments that are permanently unavailable. */
  readonly #goneUrls = new Set<string>();

  constructor(custom?: ai.Experimental_DownloadFunction) {
    this.#custom = custom;
  }

  /** Passed to the SDK as `experimental_download`. Notes the URLs, and downloads nothing. */
  readonly noteUrls: ai.Experimental_DownloadFunction = async (requests) =>
    requests.map(({ url, isUrlSupportedByModel }) => {
      this.#notedUrls.set(url.href, isUrlSupportedByModel);
      return null;
    });

  /** Downloads the noted URLs, and returns the prompt with the files' contents in their place. */
  async withDownloadedFiles({ prompt }: ModelParams, signal: AbortSignal): Promise<Prompt> {
    if (this.#notedUrls.size === 0) return prompt;
    const earlier = earlierAttachments(prompt);
    return withFiles(prompt, async (part) => {
      const isSupported = this.#notedUrls.get(urlOf(part));
      if (isSupported === undefined) return part;
      if (!earlier.has(part)) return this.#download(part, isSupported, signal);
      if (this.#goneUrls.has(urlOf(part))) return GONE_NOTICE;
      return this.#download(part, isSupported, signal).catch((error) => {
        if (!this.#isPermanent(error)) throw error;
        this.#goneUrls.add(urlOf(part));
        return GONE_NOTICE;
      });
    });
  }

  /**
   * Calls the model. A provider that fetches URLs itself refuses the whole request if one file is
   * gone, and does not say which. So after a refusal the worker tries to download each earlier
   * attachment, and calls the model once more without the missing ones.
   */
  async send(model: Model, params: ModelParams & { abortSignal: AbortSignal }): Promise<Answer> {
    try {
      return await model.doStream(params);
    } catch (refusal) {
      if (!isRefusal(refusal)) throw refusal;
      const gone = new Set<object>();
      for (const part of earlierAttachments(params.prompt)) {
        await this.#download(part, false, params.abortSignal).catch((error) => {
          if (isRefusal(error)) gone.add(part);
        });
      }
      if (gone.size === 0) throw refusal;
      for (const part of gone) this.#goneUrls.add(urlOf(part));
      const prompt = await withFiles(params.prompt, (part) =>
        gone.has(part) ? GONE_NOTICE : part,
      );
      return model.doStream({ ...params, prompt });
    }
  }

  /** If a part of the model's response is a file given by URL, returns it with the content. */
  async withDownloadedContent(part: ModelPart, signal: AbortSignal): Promise<ModelPart> {
    const isUrl = "data" in part && part.data.type === "url";
    return isUrl ? ((await this.#download(part, false, signal)) as ModelPart) : part;
  }

  /**
   * Whether a download would fail again: a 4xx refusal, a redirect, a blocked address or too large
   * a file. Of the errors without a status, only network errors have a `cause`.
   */
  #isPermanent(error: unknown): boolean {
    if (isRefusal(error)) return true;
    if (this.#custom || !ai.DownloadError.isInstance(error)) return false;
    return error.statusCode === undefined ? !error.cause : error.statusCode < 400;
  }

  /**
   * Downloads the file of a part, and returns the part with the content in place of the URL.
   * Returns the part unchanged if the download is left to the model.
   */
  async #download(part: object, isUrlSupportedByModel: boolean, abortSignal: AbortSignal) {
    const { data, mediaType } = Object(part);
    const request = { url: data.url, isUrlSupportedByModel, abortSignal };
    const file = this.#custom
      ? (await this.#custom([request]))[0]
      : await downloadBySdk(part, request);
    if (!file) return part;
    // A media type such as "image/png" is kept. One without a subtype, or with a wildcard, is
    // replaced by the type that the download reports.
    const hasSubtype = /\/[^*]/.test(mediaType);
    const type = hasSubtype ? mediaType : (file.mediaType ?? mediaType);
    return { ...part, mediaType: type, data: { type: "data", data: file.data } };
  }
}

/** Downloads a part's file with the SDK's function; `undefined` if the model fetches it. */
async function downloadBySdk(part: object, request: DownloadRequest) {
  if (request.isUrlSupportedByModel) return undefined;
  const download = isAttachment(part) ? await attachmentDownload() : ai.createDownload();
  return download(request);
}

/** Copies a prompt, or a value in it, and passes each file part through `replace`. */
async function withFiles<Value>(value: Value, replace: (file: object) => unknown): Promise<Value> {
  if (Array.isArray(value)) {
    return (await Promise.all(value.map((each) => withFiles(each, replace)))) as Value;
  }
  const node = Object(value);
  if (node.type === "file") return replace(node) as Value;
  const field = node.type === "json" ? undefined : NESTING_FIELDS.find((name) => name in node);
  return field ? { ...node, [field]: await withFiles(node[field], replace) } : value;
}

/** The attachments of all user messages except the last one. */
function earlierAttachments(prompt: Prompt): Set<object> {
  const questions = prompt.filter((message) => message.role === "user").slice(0, -1);
  const parts = questions.flatMap(({ content }) => content);
  return new Set(parts.filter((part) => isAttachment(part) && urlOf(part) !== ""));
}

/** Whether a part is an attachment. The chat's HTTP handler sets this flag. */
function isAttachment(part: object): boolean {
  return Object(part).providerOptions?.etask?.fromPage === true;
}

function urlOf(part: object): string {
  return Object(part).data?.url?.href ?? "";
}

/** Whether a server has answered with a status that says that asking again will not help. */
function isRefusal(error: unknown): boolean {
  const { statusCode } = Object(error);
  return statusCode >= 400 && statusCode < 500 && !TEMPORARY_STATUSES.includes(statusCode);
}
