/** Serves the static files of the dashboard's page, which the build puts in `dashboard/page/`. */
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { promisify } from "node:util";
import { gzip } from "node:zlib";
import { packageFolder } from "../base/package-folder.ts";

const FOLDER = "dashboard/page/";
const TYPES: Readonly<Record<string, string>> = {
  js: "text/javascript; charset=utf-8",
  css: "text/css; charset=utf-8",
  svg: "image/svg+xml",
};
const PAGE = "index.html";

/**
 * Reads the page for each request, because an upgrade may have replaced the files. The page has one
 * inline script, which makes relative addresses work. The content security policy permits that
 * script by its hash.
 */
export async function readPage(): Promise<{ readonly body: string; readonly policy: string }> {
  const body = await readFile(fileOf(PAGE), "utf8");
  const script = /<script>([\s\S]*?)<\/script>/.exec(body)?.[1] ?? "";
  const hash = createHash("sha256").update(script).digest("base64");
  const policy = [
    "default-src 'none'",
    `script-src 'self' 'sha256-${hash}'`,
    "style-src 'self'",
    "img-src 'self' data:",
    "connect-src 'self'",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'self'",
  ];
  return { body, policy: policy.join("; ") };
}

/** A file of the page, compressed if the request allows it; `undefined` if it does not exist. */
export async function assetAnswer(
  name: string,
  requestHeaders: Headers,
  extraHeaders: Readonly<Record<string, string>>,
): Promise<Response | undefined> {
  const type = TYPES[/^[\w-]+\.(js|css|svg)$/.exec(name)?.[1] ?? ""];
  if (type === undefined || !existsSync(fileOf(name))) return undefined;
  const file = new Uint8Array(await readFile(fileOf(name)));
  const tag = `"${createHash("sha256").update(file).digest("base64url")}"`;
  const headers = {
    ...extraHeaders,
    "content-type": type,
    vary: "accept-encoding",
    etag: `W/${tag}`,
  };
  if (requestHeaders.get("if-none-match")?.includes(tag))
    return new Response(null, { status: 304, headers });
  if (!acceptsGzip(requestHeaders.get("accept-encoding") ?? ""))
    return new Response(file, { headers });
  const body = new Uint8Array(await promisify(gzip)(file));
  return new Response(body, { headers: { ...headers, "content-encoding": "gzip" } });
}

function acceptsGzip(header: string): boolean {
  const codings = header.toLowerCase().replaceAll(" ", "").split(",");
  const named = (name: string) => codings.find((coding) => coding.split(";")[0] === name);
  const coding = named("gzip") ?? named("*");
  return coding !== undefined && !/;q=0(\.0*)?$/.test(coding);
}

/** When run from source, the page comes from the last build. */
function fileOf(name: string): URL {
  const own = new URL(`${FOLDER}${name}`, packageFolder());
  return existsSync(own) ? own : new URL(`../dist/${FOLDER}${name}`, packageFolder());
}
