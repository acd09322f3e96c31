/** Moves the SDK's downloads into the step of a model call. In a replay, a URL may be gone. */

import { FinalError } from "../task/failure.ts";
import { ai, type Model, type ModelParams, type ModelPart } from "./sdk.ts";

type Prompt = ModelParams["prompt"];
type Answer = Awaited<ReturnType<Model["doStream"]>>;
type DownloadRequest = Parameters<ai.Experimental_DownloadFunction>[0][number];

/** The fields under which a prompt can have files. */
const NESTING = ["content", "output", "value"];

const ATTACHMENT_BYTES_MAX = 32 * 2 ** 20;
const GONE = { type: "text", text: "[The attached file is no longer available.]" };
const TEMPORARY_STATUSES = [408, 409, 425, 429];

/**
 * Downloads an attachment. Refuses redirects, because `allowUrl` has checked only the first URL.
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
 * An old SDK ignores the option `fetch`, and so would follow redirects. The same versions throw
 * when they get a list of URLs, which is how this detects them.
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

/** The downloads of one turn. */
export class Downloads {
  readonly #custom: ai.Experimental_DownloadFunction | undefined;
  /** By URL: whether the model can fetch it. */
  readonly #wanted = new Map<string, boolean>();
  /** The URLs of earlier attachments that cannot be fetched for good, and so are left out. */
  readonly #gone = new Set<string>();

  constructor(custom?: ai.Experimental_DownloadFunction) {
    this.#custom = custom;
  }

  /** The SDK's `experimental_download`, which only notes what it asks for. */
  readonly note: ai.Experimental_DownloadFunction = async (requests) =>
    requests.map(({ url, isUrlSupportedByModel }) => {
      this.#wanted.set(url.href, isUrlSupportedByModel);
      return null;
    });

  /** The prompt with the files that the SDK has asked for. */
  async prompt({ prompt }: ModelParams, signal: AbortSignal): Promise<Prompt> {
    if (this.#wanted.size === 0) return prompt;
    const earlier = earlierAttachments(prompt);
    return withFiles(prompt, async (part) => {
      const isSupported = this.#wanted.get(urlOf(part));
      if (isSupported === undefined) return part;
      if (!earlier.has(part)) return this.#file(part, isSupported, signal);
      if (this.#gone.has(urlOf(part))) return GONE;
      return this.#file(part, isSupported, signal).catch((error) => {
        if (!this.#isPermanent(error)) throw error;
        this.#gone.add(urlOf(part));
        return GONE;
      });
    });
  }

  /**
   * Calls the model. A provider that fetches files itself does not say which one is gone. So after
   * a refusal the worker tries each earlier attachment, and asks again without the missing ones.
   */
  async send(model: Model, params: ModelParams & { abortSignal: AbortSignal }): Promise<Answer> {
    try {
      return await model.doStream(params);
    } catch (refusal) {
      if (!isRefusal(refusal)) throw refusal;
      const gone = new Set<object>();
      for (const part of earlierAttachments(params.prompt)) {
        await this.#file(part, false, params.abortSignal).catch((error) => {
          if (isRefusal(error)) gone.add(part);
        });
      }
      if (gone.size === 0) throw refusal;
      for (const part of gone) this.#gone.add(urlOf(part));
      const prompt = await withFiles(params.prompt, (part) => (gone.has(part) ? GONE : part));
      return model.doStream({ ...params, prompt });
    }
  }

  /** A part of a response, with its file if that has come as a URL. */
  async part(part: ModelPart, signal: AbortSignal): Promise<ModelPart> {
    const isUrl = "data" in part && part.data.type === "url";
    return isUrl ? ((await this.#file(part, false, signal)) as ModelPart) : part;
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

  async #file(part: object, isUrlSupportedByModel: boolean, abortSignal: AbortSignal) {
    const { data, mediaType } = Object(part);
    const request = { url: data.url, isUrlSupportedByModel, abortSignal };
    const file = this.#custom
      ? (await this.#custom([request]))[0]
      : await downloadBySdk(part, request);
    if (!file) return part;
    const isFull = /\/[^*]/.test(mediaType);
    const type = isFull ? mediaType : (file.mediaType ?? mediaType);
    return { ...part, mediaType: type, data: { type: "data", data: file.data } };
  }
}

/** The file of a part; `undefined` if the model fetches it. */
async function downloadBySdk(part: object, request: DownloadRequest) {
  if (request.isUrlSupportedByModel) return undefined;
  const download = isFromPage(part) ? await attachmentDownload() : ai.createDownload();
  return download(request);
}

/** A copy of a prompt, or of a value in it, in which each file is replaced. */
async function withFiles<Value>(value: Value, replace: (file: object) => unknown): Promise<Value> {
  if (Array.isArray(value)) {
    return (await Promise.all(value.map((each) => withFiles(each, replace)))) as Value;
  }
  const node = Object(value);
  if (node.type === "file") return replace(node) as Value;
  const field = node.type === "json" ? undefined : NESTING.find((name) => name in node);
  return field ? { ...node, [field]: await withFiles(node[field], replace) } : value;
}

/** The files that pages have attached as URLs to the questions before the last one. */
function earlierAttachments(prompt: Prompt): Set<object> {
  const questions = prompt.filter((message) => message.role === "user").slice(0, -1);
  const parts = questions.flatMap(({ content }) => content);
  return new Set(parts.filter((part) => isFromPage(part) && urlOf(part) !== ""));
}

function isFromPage(part: object): boolean {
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
