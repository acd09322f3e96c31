/** Loads certificates and keys from files, for etcd and for agents. */
import { createPrivateKey, X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { createSecureContext } from "node:tls";
import { isDeepStrictEqual } from "node:util";
import { InvalidOptionsError, messageOf } from "../errors.ts";
import { markedCharset } from "../text/byte-order-mark.ts";
import { systemClock } from "../time/clock.ts";
import { requireKnownKeys } from "../values/options.ts";

/** The files for TLS, all of them PEM. */
export interface TlsOptions {
  /** The file of authorities to trust; by default those of Node.js. */
  readonly ca?: string | undefined;
  /** The file of the client's certificate, when the server asks for one. Needs `key`. */
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
  /** The name that the server's certificate must have, when it is not the host's. */
  readonly serverName?: string | undefined;
}

/** The contents of the files in {@link TlsOptions}. */
export interface TlsMaterial {
  readonly ca?: Buffer;
  readonly cert?: Buffer;
  readonly key?: Buffer;
  readonly serverName?: string;
}

/**
 * The files as they are now, for a new connection: certificates are renewed while a process runs.
 * If the files are unusable, for example midway through a renewal, the previous contents are used.
 * Frequent callers can pass `ageMs` to accept cached contents up to that age.
 */
export type TlsFiles = (ageMs?: number) => TlsMaterial;

/**
 * Reads the files of `tls`, and again whenever they are asked for and may have changed.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the one that cannot be used.
 */
export function readTls(given: TlsOptions): TlsFiles {
  requireKnownKeys("tls", given, ["ca", "cert", "key", "serverName"]);
  if ((given.cert === undefined) !== (given.key === undefined)) {
    throw new InvalidOptionsError("tls.cert and tls.key must be given together.");
  }
  let material = readMaterial(given);
  let readAt = systemClock.monotonic();
  return (ageMs = 0) => {
    if (systemClock.monotonic() - readAt < ageMs) return material;
    readAt = systemClock.monotonic();
    try {
      material = readMaterial(given, material);
    } catch {
      // The next connection looks again.
    }
    return material;
  };
}

/** When the own certificate expires, if there is one. */
export function certifiedUntil(tls: TlsFiles | undefined): number | undefined {
  const { cert } = tls?.() ?? {};
  return cert && Date.parse(new X509Certificate(cert).validTo);
}

/** What the files hold; `before` itself when that is still the same. */
function readMaterial(
  { ca, cert, key, serverName }: TlsOptions,
  before?: TlsMaterial,
): TlsMaterial {
  const material: TlsMaterial = {
    ...(ca !== undefined && { ca: readCertificates("tls.ca", ca) }),
    ...(cert !== undefined && { cert: readCertificates("tls.cert", cert) }),
    ...(key !== undefined && { key: readKey("tls.key", key) }),
    ...(serverName !== undefined && { serverName }),
  };
  if (before && isDeepStrictEqual(before, material)) return before;
  try {
    createSecureContext(material);
  } catch (cause) {
    throw new InvalidOptionsError(`The tls files do not match: ${messageOf(cause)}.`, { cause });
  }
  return material;
}

/** OpenSSL accepts invalid text as a list of authorities, and then trusts only those before it. */
function readCertificates(option: string, file: string): Buffer {
  const pem = readPem(option, file);
  const blocks = [...pem.matchAll(/-----BEGIN [A-Z\d ]*CERTIFICATE-----[^-]*(-----END.*?-----)?/g)];
  if (blocks.length === 0) {
    throw new InvalidOptionsError(
      `${option} contains no PEM certificate: ${file}. To convert DER, run: ` +
        "openssl x509 -inform der -in FILE -out NEW_FILE",
    );
  }
  for (const { 0: block, index } of blocks) {
    try {
      new X509Certificate(block);
    } catch (cause) {
      const line = pem.slice(0, index).split("\n").length;
      const text = `${option} has a damaged or truncated certificate in line ${line} of ${file}.`;
      throw new InvalidOptionsError(text, { cause });
    }
  }
  return Buffer.from(blocks.map(([block]) => `${block}\n`).join(""));
}

function readKey(option: string, file: string): Buffer {
  const pem = readPem(option, file);
  try {
    createPrivateKey({ key: pem, passphrase: "" });
    return Buffer.from(pem);
  } catch (cause) {
    const fault = pem.includes("ENCRYPTED")
      ? `has a passphrase: ${file}. To remove it, run: openssl pkey -in FILE -out NEW_FILE`
      : `contains no complete PEM private key: ${file}.`;
    throw new InvalidOptionsError(`${option} ${fault}`, { cause });
  }
}

/** The text without what editors add and OpenSSL trips over: byte-order marks and indentation. */
export function readPem(option: string, file: string): string {
  try {
    const bytes = readFileSync(file);
    const lines = new TextDecoder(markedCharset(bytes)).decode(bytes).split(/\r\n?|\n/);
    return lines.map((line) => line.trim()).join("\n");
  } catch (cause) {
    throw new InvalidOptionsError(`${option} cannot be read: ${messageOf(cause)}.`, { cause });
  }
}
