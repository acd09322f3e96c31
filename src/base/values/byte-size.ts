import { InvalidOptionsError } from "../errors.ts";
import { requireInteger, shown } from "./options.ts";

/** Bytes, or a number with a unit: `"64KiB"`, `"256MiB"`, `"1.5GiB"`. */
export type ByteSize = number | string;

const UNIT_BYTES = { TiB: 2 ** 40, GiB: 2 ** 30, MiB: 2 ** 20, KiB: 2 ** 10, B: 1 } as const;
/** A fraction needs a prefix: `10.000 B` is not ten bytes. `64Mi` is how Kubernetes writes it. */
const PATTERN = /^(?:(\d+(?:\.\d+)?)\s*([KMGT])iB?|(\d+)\s*(?:B|bytes?))$/i;
/** `MB` means 1000² bytes to some programs and 1024² to others. */
const AMBIGUOUS = /^(\d+(?:\.\d+)?)\s*([KMGT])B?$/i;

/**
 * Parses an amount of memory into whole bytes.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming `option` when it is not a size or not in
 *   [min, max].
 */
export function byteSize(option: string, given: ByteSize, min: number, max: number): number {
  const bytes = typeof given === "string" ? parseSize(given.trim()) : given;
  if (typeof bytes === "number" && bytes >= min && bytes <= max) return Math.round(bytes);
  throw new InvalidOptionsError(
    `${option} must be from ${shownBytes(min)} to ${shownBytes(max)}, as a number of bytes or text ` +
      `such as "64KiB", "256MiB" or "1.5GiB"; got ${shown(given)}.` +
      (typeof given === "string" ? adviceFor(given.trim()) : ""),
  );
}

/** {@link byteSize} for options that count exact bytes: a number must be a whole one. */
export function wholeBytes(option: string, given: ByteSize, min: number, max: number): number {
  return (typeof given === "string" ? byteSize : requireInteger)(option, given, min, max);
}

function parseSize(text: string): number | undefined {
  const [, number, prefix, bytes] = PATTERN.exec(text) ?? [];
  if (prefix !== undefined) return Number(number) * UNIT_BYTES[unitOf(prefix)];
  return bytes === undefined ? undefined : Number(bytes);
}

function adviceFor(text: string): string {
  const [, number, prefix] = AMBIGUOUS.exec(text) ?? [];
  if (prefix === undefined) return "";
  return ` That unit is ambiguous (1000 or 1024): write "${number}${unitOf(prefix)}".`;
}

function unitOf(prefix: string): keyof typeof UNIT_BYTES {
  return `${prefix.toUpperCase()}iB` as keyof typeof UNIT_BYTES;
}

/**
 * A size from a command line or a form, where numbers arrive as text, too: plain digits are bytes.
 * {@link byteSize} checks the result.
 */
export function typedSize(text: string): ByteSize {
  return /^\s*\d{1,15}\s*$/.test(text) ? Number(text) : text;
}

/** An amount of memory for people, in the largest unit that it fills: `"256 MiB"`. */
export function shownBytes(bytes: number): string {
  const units = Object.entries(UNIT_BYTES);
  const [name, size] = units.find(([, unit]) => bytes >= unit) ?? ["B", 1];
  return `${Number((bytes / size).toFixed(1))} ${name}`;
}
