/**
 * The settings of `etask agent` come from two sources: its flags and its configuration file. This
 * file merges them, and remembers the source of each setting, so that an error can point to the
 * flag or to the line of the file that the user must fix.
 */
import { InvalidOptionsError, messageOf } from "../base/errors.ts";
import { shown } from "../base/values/options.ts";
import { type AgentConfig, type AgentSettings, settingError, unitNotes } from "./agent-config.ts";
import type { FieldPath } from "./config-file.ts";

/**
 * Most errors of `serveAgent` begin with the name of the wrong field. For those that do not, this
 * table maps the message to the fields of the file that may have caused it.
 */
const FIELDS_BY_MESSAGE: readonly (readonly [message: RegExp, ...fields: string[]])[] = [
  [/^address must .*EADDRNOTAVAIL|^address must .*resolution/s, "host"],
  [/^address must /, "port", "host"],
  [/^advertise must give /, "host"],
  [/^(The|An agent's) tls /, "tls"],
];

/** The settings of an agent, and where each comes from. */
export class AgentSources {
  /** Flags override the file; `tls`, `labels` and `methods` are merged by their members. */
  readonly settings: AgentSettings;
  readonly #flags: AgentSettings;
  readonly #config: AgentConfig | undefined;

  constructor(flags: AgentSettings, config: AgentConfig | undefined) {
    const file = config?.settings ?? {};
    this.#flags = flags;
    this.#config = config;
    this.settings = {
      ...file,
      ...flags,
      ...(flags.tls && { tls: { ...file.tls, ...flags.tls } }),
      labels: { ...file.labels, ...flags.labels },
      methods: { ...file.methods, ...flags.methods },
    };
  }

  /** Whether the file sets a field, and no flag overrides it. */
  isInFile(path: FieldPath): boolean {
    // Flags override at most two levels deep: a field, or one member such as `methods.format`.
    const setting = path.slice(0, 2);
    return has(this.#config?.settings, setting) && !has(this.#flags, setting);
  }

  /** Notes about durations of the file that may not mean what they seem to. */
  unitNotes(): readonly string[] {
    return this.#config ? unitNotes(this.#config.file, (path) => this.isInFile(path)) : [];
  }

  /** Calls `read`. Its error names the line of the setting, if that is in the file. */
  async check<T>(path: FieldPath, read: () => T | Promise<T>): Promise<T> {
    return this.#config && this.isInFile(path) ? this.#config.file.within(path, read) : read();
  }

  /** Adds to an error about a method the flag or the line that defines the method. */
  methodError(name: string, error: unknown): unknown {
    const path = ["methods", name];
    if (!this.#config || !this.isInFile(path)) return settingError(`--method ${name}`, error);
    const { file } = this.#config;
    // An error of the file system names a path and no field, so infer the field from the message.
    const field = messageOf(error).startsWith("The working directory") ? "cwd" : "command";
    const isOfField = !(error instanceof InvalidOptionsError) && file.has([...path, field]);
    return file.error(error, isOfField ? [...path, field] : path, `, method ${shown(name)}`);
  }

  /** Adds the line to an error of `serveAgent` about a field of the file. */
  startError(error: unknown): unknown {
    if (!this.#config || !(error instanceof InvalidOptionsError)) return error;
    const { file } = this.#config;
    const { message } = error;
    const [, ...fields] = FIELDS_BY_MESSAGE.find(([pattern]) => pattern.test(message)) ?? [];
    const named = file.fieldOf(message)?.path;
    const paths = [...fields.map((field) => [field]), ...(named ? [named] : [])];
    const path = paths.find((each) => this.isInFile(each));
    if (path === undefined) return error;
    // `serveAgent` calls it `address`, but the file has `host` and `port`.
    const own = message.replace(/^address /, `${path[0]} `);
    return file.error(new InvalidOptionsError(own, { cause: error }), path.slice(0, 1));
  }
}

function has(value: unknown, [name, ...rest]: FieldPath): boolean {
  if (name === undefined) return true;
  if (typeof value !== "object" || value === null || !Object.hasOwn(value, name)) return false;
  return has(Reflect.get(value, name), rest);
}
