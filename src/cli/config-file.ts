/**
 * Adds line numbers to errors about a JSON configuration file, such as that of `etask agent`.
 *
 * The file's values are validated by the same code as options in a program, which knows nothing of
 * files. So `ConfigFile` records the line of every field, infers from an error's message which
 * field is meant, and prefixes the message, as in `Line 3 of agent.json: "port" must be …`.
 */
import { visit } from "jsonc-parser";
import { EtaskError, isEtaskError } from "../base/errors.ts";
import { shown } from "../base/values/options.ts";

/** An error in a configuration file. Its message names fields, which must not be shown as flags. */
export class ConfigFileError extends EtaskError {
  readonly code: "INVALID_OPTIONS" | "STORE_URL";

  constructor(message: string, options?: { readonly cause: unknown }) {
    super(message, options);
    const isUrl = isEtaskError(options?.cause) && options.cause.code === "STORE_URL";
    this.code = isUrl ? "STORE_URL" : "INVALID_OPTIONS";
  }
}

/** The names that lead to a field, such as `["tls", "cert"]`. */
export type FieldPath = readonly (string | number)[];

/** A property or an item of a list. */
export interface ConfigField {
  readonly path: FieldPath;
  /** From 1. */
  readonly line: number;
  /** `undefined` for an object or a list. */
  readonly value?: unknown;
}

/** The fields of a file, in their order. */
export class ConfigFile {
  readonly name: string;
  readonly fields: readonly ConfigField[];

  /**
   * `text` must be JSON.
   *
   * @throws ConfigFileError for a repeated field, which would silently replace the first, and for
   *   `null`, which would select the default.
   */
  constructor(name: string, text: string) {
    this.name = name;
    const fields = new Map<string, ConfigField>();
    visit(text, {
      onObjectProperty: (key, _offset, _length, line, _column, parents) => {
        const path = [...parents(), key];
        if (fields.has(JSON.stringify(path))) {
          throw new ConfigFileError(
            `${name}: ${shown(key)} is repeated in line ${line + 1}. Remove one.`,
          );
        }
        fields.set(JSON.stringify(path), { path, line: line + 1 });
      },
      onLiteralValue: (value, _offset, _length, line, _column, pathOf) => {
        const path = pathOf();
        const key = JSON.stringify(path);
        const field = { path, line: fields.get(key)?.line ?? line + 1, value };
        fields.set(key, field);
        if (value !== null) return;
        throw new ConfigFileError(
          `${this.locationOf(field)}: "${path.join(".")}" cannot be null. Set it, or remove it.`,
        );
      },
    });
    this.fields = [...fields.values()];
  }

  /** Whether the file has this field. */
  has(path: FieldPath): boolean {
    return this.#fieldsUnder(path).length > 0;
  }

  /** Such as `Line 3 of agent.json`. */
  locationOf(field: ConfigField | undefined): string {
    return field === undefined ? this.name : `Line ${field.line} of ${this.name}`;
  }

  /**
   * Finds the field that an error message is about. Such a message begins with the option's name,
   * which may be relative to `parent`; if no field has that name, `parent` itself is used. If the
   * message also quotes a member of that field (`has no option "x";` or `; got x.`), the member is
   * returned instead.
   */
  fieldOf(message: string, parent: FieldPath = []): ConfigField | undefined {
    const inside = this.#fieldsUnder(parent);
    const [subject] = message.split(" ", 1);
    const named = inside.find(({ path }) =>
      [path, path.slice(parent.length)].some((names) => names.join(".") === subject),
    );
    const field = named ?? inside.find(({ path }) => path.length === parent.length);
    const at = field?.path ?? parent;
    const unknown = /has no option (".*?");/.exec(message)?.[1];
    const got = /; got (.*?)\.(?: |$)/.exec(message)?.[1];
    const members = this.#fieldsUnder(at).filter(({ path }) => path.length === at.length + 1);
    const member = members.find(({ path, value }) => {
      const key = path.at(-1);
      if (unknown !== undefined) return shown(key) === unknown;
      return typeof key === "string" ? got === key || got === shown(key) : got === shown(value);
    });
    return member ?? field;
  }

  /** Adds the file and the line to an error about a field at or below `parent`. */
  error(error: unknown, parent: FieldPath = [], subject = ""): unknown {
    if (!isEtaskError(error) || error instanceof ConfigFileError) return error;
    const location = this.locationOf(this.fieldOf(error.message, parent));
    // Put the option's name at the start of the message in quotes, as it is in the file.
    const message = error.message.replace(/^[\w.-]+(?= (must|cannot|contains|has no) )/, '"$&"');
    return new ConfigFileError(`${location}${subject}: ${message}`, { cause: error });
  }

  /** Calls `read`, and adds the file and the line to its error. */
  async within<T>(parent: FieldPath, read: () => T | Promise<T>): Promise<T> {
    try {
      return await read();
    } catch (error) {
      throw this.error(error, parent);
    }
  }

  /** The field at `parent` and all fields nested in it. */
  #fieldsUnder(parent: FieldPath): readonly ConfigField[] {
    return this.fields.filter(({ path }) => parent.every((name, at) => path[at] === name));
  }
}
