/**
 * Reads and validates the JSON file of `etask agent --config`. Paths in the file are relative to
 * its folder. Checks run inside `file.within(path, fn)`, which adds the file name and the field's
 * line to any error. `agent-sources.ts` then merges the result with the flags.
 */
import { dirname, resolve } from "node:path";
import { InvalidOptionsError, isEtaskError, messageOf } from "../base/errors.ts";
import { expandHome } from "../base/process/home-path.ts";
import { decodeText } from "../base/text/decode-text.ts";
import {
  requireBoolean,
  requireInteger,
  requireKnownKeys,
  requireText,
  shown,
} from "../base/values/options.ts";
import { type Codec, encrypt } from "../codec/index.ts";
import type { CommandMethodOptions } from "../kinds/command/command-method.ts";
import type { AgentOptions, AgentTlsOptions } from "../kinds/rpc/agent-options.ts";
import { requireLabels, requireTaskName } from "../task/keys/names.ts";
import { readFlagFile } from "./arguments.ts";
import { ConfigFile, ConfigFileError, type FieldPath } from "./config-file.ts";
import { impliedDuration } from "./implied-units.ts";
import { parseJson } from "./json-text.ts";

/** A method, as a flag or the file defines it. */
export interface MethodSetting {
  readonly options: CommandMethodOptions;
  /** What its paths are relative to. */
  readonly folder: string;
}

/** What the flags or the file set. Options that go to `serveAgent` are validated there. */
export interface AgentSettings
  extends Partial<
    Omit<AgentOptions, "store" | "address" | "methods" | "codec" | "clock" | "random">
  > {
  readonly store?: string;
  readonly host?: string;
  readonly port?: number;
  readonly keysFile?: string;
  readonly methods?: Readonly<Record<string, MethodSetting>>;
}

/** A configuration file, and what it sets. */
export interface AgentConfig {
  readonly file: ConfigFile;
  readonly settings: AgentSettings;
}

const FIELDS = [
  "store",
  "name",
  "labels",
  "methods",
  "host",
  "port",
  "advertise",
  "tls",
  "insecure",
  "callsMax",
  "leaseTtl",
  "callerGrace",
  "drain",
  "idle",
  "keysFile",
];
const DURATION_FIELD =
  /^(leaseTtl|callerGrace|drain|idle\/eventLoopDelay|methods\/[^/]+\/killGrace)$/;
const PATH_LENGTH_MAX = 4_096;

/**
 * Reads the file, and resolves its paths against its folder.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the file, the line and the field.
 */
export async function readAgentConfig(name: string): Promise<AgentConfig> {
  const { text, given } = parseConfig(name, await readFlagFile(name, "--config"));
  const file = new ConfigFile(name, text);
  const folder = dirname(resolve(expandHome(name)));
  const { labels = {}, methods = {} } = given;
  await file.within([], () => requireKnownKeys("The file", given, FIELDS));
  const settings = {
    ...(await file.within([], () => settingsOf(given, folder))),
    labels: await file.within(["labels"], () => requireLabels("labels", labels)),
    methods: await file.within(["methods"], () => methodsOf(methods as object, folder)),
  };
  return { file, settings };
}

/** Notes about durations that may be misread, such as a bare number, in fields that are `inUse`. */
export function unitNotes(file: ConfigFile, inUse: (path: FieldPath) => boolean): string[] {
  return file.fields.flatMap((field) => {
    const { path, value } = field;
    if (!DURATION_FIELD.test(path.join("/")) || !inUse(path)) return [];
    if (typeof value !== "number" && typeof value !== "string") return [];
    const meaning = impliedDuration(value, "", '"');
    const setting = `"${path.at(-1)}": ${shown(value)}`;
    return meaning === undefined ? [] : [`${file.locationOf(field)}: ${setting} means ${meaning}`];
  });
}

/**
 * The codec for a file with one key per line, and comments after `#`. `option` is the flag or the
 * field that names it.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`)
 */
export async function readKeysFile(file: string, option: string): Promise<Codec> {
  const text = decodeText(`The file ${shown(file)}`, await readFlagFile(file, option));
  const lines = text
    .split(/\r\n?|\n/)
    .map((line, index) => ({ number: index + 1, key: line.replace(/#.*/, "").trim() }))
    .filter(({ key }) => key !== "");
  if (lines.length === 0) throw new InvalidOptionsError(`${file} has no key. Add one per line.`);
  try {
    return encrypt({ keys: lines.map(({ key }) => key) });
  } catch (error) {
    const inLine = (_: string, index: string) => `the key in line ${lines[Number(index)]?.number}`;
    if (error instanceof Error) error.message = error.message.replace(/^keys\[(\d+)\]/, inLine);
    throw settingError(file, error);
  }
}

/** Adds to an error where the setting came from. */
export function settingError(source: string, error: unknown): unknown {
  if (!isEtaskError(error)) return error;
  return new InvalidOptionsError(`${source}: ${error.message}`, { cause: error });
}

function parseConfig(name: string, bytes: Uint8Array) {
  // Not `shown`, which would cut a long path before the file's name.
  const what = `The file ${JSON.stringify(name)}`;
  try {
    const text = decodeText(what, bytes);
    const given = parseJson(what, text) as Record<string, unknown>;
    // Every key is allowed here, so this only checks that the value is an object.
    requireKnownKeys(what, given, Object.keys(given ?? {}));
    return { text, given };
  } catch (cause) {
    throw new ConfigFileError(messageOf(cause), { cause });
  }
}

function settingsOf(given: Record<string, unknown>, folder: string): AgentSettings {
  const { store, host, port, insecure, tls, keysFile } = given;
  return {
    ...given,
    ...(store !== undefined && { store: storeOf(store, folder) }),
    ...(host !== undefined && { host: requireText("host", host, 255) }),
    ...(port !== undefined && { port: requireInteger("port", port, 0, 65_535) }),
    ...(insecure !== undefined && { insecure: requireBoolean("insecure", insecure) }),
    ...(tls !== undefined && { tls: tlsOf(tls as object, folder) }),
    ...(keysFile !== undefined && { keysFile: pathOf("keysFile", keysFile, folder) }),
  };
}

/** Resolves the directory of a relative `embedded:` URL against the file's folder. */
function storeOf(given: unknown, folder: string): string {
  const url = requireText("store", given, PATH_LENGTH_MAX);
  return url.replace(/^embedded:(?=[^/~?])/, (scheme) => `${scheme}${folder}/`);
}

function tlsOf(given: object, folder: string): AgentTlsOptions {
  requireKnownKeys("tls", given, ["cert", "key", "ca"]);
  const files = Object.entries(given).map(([name, path]) => [
    name,
    pathOf(`tls.${name}`, path, folder),
  ]);
  return Object.fromEntries(files);
}

function pathOf(field: string, given: unknown, folder: string): string {
  return resolve(folder, expandHome(requireText(field, given, PATH_LENGTH_MAX)));
}

/** Reads the methods. Each is an object of options, or just its command as a string or array. */
function methodsOf(given: object, folder: string): Record<string, MethodSetting> {
  requireKnownKeys("methods", given, Object.keys(given));
  const methods = Object.entries(given).map(([name, value]) => {
    const options = typeof value === "object" && !Array.isArray(value) ? value : { command: value };
    return [requireTaskName(name, "a method's name"), { options, folder }];
  });
  return Object.fromEntries(methods);
}
