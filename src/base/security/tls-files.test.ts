import { X509Certificate } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { CERTIFICATES } from "../../../test/support/certificates.ts";
import { readTls } from "./tls-files.ts";

const CA = readFileSync(CERTIFICATES.ca, "utf8");
const KEY = readFileSync(CERTIFICATES.clientKey, "utf8");

function saved(content: string | Buffer): string {
  const folder = mkdtempSync(join(tmpdir(), "etask-pem-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, "file"), content);
  return join(folder, "file");
}

test.each([
  ["joined with byte-order marks", `\ufeff${CA}\ufeff${CA}`],
  ["joined without a line break", CA.trim() + CA],
  ["in UTF-16", Buffer.from(`\ufeff${CA}${CA}`.replaceAll("\n", "\r\n"), "utf16le")],
  ["indented", (CA + CA).replace(/^/gm, "  ")],
])("tls: authorities %s are all read", (_, content) => {
  expect(String(readTls({ ca: saved(content) })().ca)).toBe(CA + CA);
});

test("tls: a file that cannot be used is refused with the cause", () => {
  const line = CA.split("\n").length;
  expect(() => readTls({ ca: saved(CA + CA.slice(0, 200)) })).toThrow(`in line ${line} of`);
  expect(() => readTls({ ca: saved(new X509Certificate(CA).raw) })).toThrow("To convert DER");
  const cut = { cert: CERTIFICATES.clientCert, key: saved(KEY.slice(0, 90)) };
  expect(() => readTls(cut)).toThrow("tls.key contains no complete PEM private key");
});
