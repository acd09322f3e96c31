/** Reads the configuration file of `etask agent`. */
import { dirname, resolve } from "node:path";
import { visit } from "jsonc-parser";
import { InvalidOptionsError, isEtaskError } from "../base/errors.ts";
import { expandHome } from "../base/process/home-path.ts";
import {
  requireBoolean,
  requireInteger,
  requireKnownKeys,
  requireText,
  shown,
} from "../base/values/options.ts";
import { type Codec, encrypt } from "../codec/index.ts";
import { requireLabels } from "../task/keys/names.ts";
import type { CommandMethodOptions } from "../tasks/command/command-method.ts";
import type { AgentOptions, AgentTlsOptions } from "../tasks/rpc/agent-options.ts";
import { readFlagFile } from "./arguments.ts";
import { decodeText, parseJson } from "./json-text.ts";

/** A method, as a flag or the file defines it. */
export interface MethodSetting {
  readonly options: CommandMethodOptions;
  /** What its paths are relative to. */
  readonly folder: string;
  /** Where it is defined, for errors. */
  readonly source: string;
}

/** What the flags or the file set. `serveAgent` validates the options that it shares. */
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
const PATH_LENGTH_MAX = 4_096;

/**
 * Reads the file, and resolves its paths against its folder.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the file and the field or position.
 */
export async function readAgentConfig(file: string): Promise<AgentSettings> {
  const what = `The file ${shown(file)}`;
  const text = decodeText(what, await readFlagFile(file, "--config"));
  const given = parseJson(what, text) as Record<string, unknown>;
  requireKnownKeys(what, given, FIELDS);
  try {
    refuseIgnoredValues(text);
    return settingsOf(given, file);
  } catch (error) {
    throw settingError(file, error);
  }
}

/** The codec for a file with one key per line. @throws InvalidOptionsError (`INVALID_OPTIONS`) */
export async function readKeysFile(file: string): Promise<Codec> {
  const text = decodeText(`The file ${shown(file)}`, await readFlagFile(file, "--keys-file"));
  try {
    return encrypt({ keys: text.split(/[\r\n]+/).filter((line) => line.trim() !== "") });
  } catch (error) {
    throw settingError(file, error);
  }
}

/** Adds to an error where the setting came from. */
export function settingError(source: string, error: unknown): unknown {
  if (!isEtaskError(error)) return error;
  // Without quotes, the field would be shown as the flag of the same name.
  const message = error.message.replace(/^[\w.-]+(?= (must|cannot|contains) )/, '"$&"');
  return new InvalidOptionsError(`${source}: ${message}`, { cause: error });
}

function settingsOf(given: Record<string, unknown>, file: string): AgentSettings {
  const folder = dirname(resolve(expandHome(file)));
  const { store, host, port, insecure, labels, tls, keysFile, methods = {} } = given;
  return {
    ...given,
    ...(store !== undefined && { store: storeOf(store, folder) }),
    ...(host !== undefined && { host: requireText("host", host, 255) }),
    ...(port !== undefined && { port: requireInteger("port", port, 0, 65_535) }),
    ...(insecure !== undefined && { insecure: requireBoolean("insecure", insecure) }),
    ...(labels !== undefined && { labels: requireLabels("labels", labels) }),
    ...(tls !== undefined && { tls: tlsOf(tls as object, folder) }),
    ...(keysFile !== undefined && { keysFile: pathOf("keysFile", keysFile, folder) }),
    methods: methodsOf(methods as object, file, folder),
  };
}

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

function methodsOf(given: object, file: string, folder: string): Record<string, MethodSetting> {
  requireKnownKeys("methods", given, Object.keys(given));
  const methods = Object.entries(given).map(([name, value]) => {
    const options = typeof value === "object" && !Array.isArray(value) ? value : { command: value };
    return [name, { options, folder, source: `${file}, method ${shown(name)}` }];
  });
  return Object.fromEntries(methods);
}

/** A repeated field would silently replace the first, and `null` would select the default. */
function refuseIgnoredValues(text: string): void {
  const seen = new Set<string>();
  visit(text, {
    onObjectProperty: (name, _offset, _length, line, _column, parents) => {
      const path = JSON.stringify([...parents(), name]);
      if (seen.has(path)) {
        throw new InvalidOptionsError(
          `${shown(name)} is repeated in line ${line + 1}. Remove one.`,
        );
      }
      seen.add(path);
    },
    onLiteralValue: (value, _offset, _length, _line, _column, path) => {
      if (value !== null) return;
      throw new InvalidOptionsError(`${path().join(".")} cannot be null. Set it, or remove it.`);
    },
  });
}
