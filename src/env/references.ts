/**
 * Expands `${NAME}` and `${NAME:-default}` in the values of env files, as Next and Vite do.
 *
 * Unlike there, a reference that cannot be expanded stays as it is written, and so does a bare
 * `$word`, which is often part of a password. `\${` stands for the text `${`.
 */
import type { EnvValue } from "./env-syntax.ts";

/** A value with its references expanded. */
export interface Expanded {
  readonly value: string;
  /** The name in the first reference that remains; empty if that reference is malformed. */
  readonly unresolved?: string | undefined;
}

/** A reference whose default is being read. */
interface OpenReference {
  readonly name: string;
  readonly before: Expanded;
}

const TOKEN = /\\\$\{|\$\{(?:(\w+)(\}|:-))?|\}/g;
const DEPTH_MAX = 100;
/** Linux starts no program with a variable of more than 128 KiB. */
const VALUE_LENGTH_MAX = 100_000;
const INSERTED_LENGTH_MAX = 1_000_000;

/**
 * The values of `variables`, whose references name other variables, in any order, or those of
 * `env`. A value of `env` is text. A circle, and growth beyond the bounds, leave a reference.
 */
export function expandReferences(
  variables: ReadonlyMap<string, EnvValue>,
  env: NodeJS.Dict<string>,
): Map<string, Expanded> {
  const done = new Map<string, Expanded>();
  const underWay = new Set<string>();
  let inserted = 0;
  const lookUp = (name: string): Expanded | undefined => {
    const own = variables.get(name);
    if (!own) return typeof env[name] === "string" ? { value: env[name] } : undefined;
    if (!done.has(name) && !underWay.has(name) && underWay.size < DEPTH_MAX) {
      underWay.add(name);
      done.set(name, own.isLiteral ? { value: own.value } : expand(own.value, resolve));
      underWay.delete(name);
    }
    return done.get(name);
  };
  const resolve = (name: string, lengthBefore: number, fallback?: Expanded): Expanded => {
    const found = lookUp(name);
    const chosen = found?.value ? found : (fallback ?? found);
    const length = chosen?.value.length ?? 0;
    const fits =
      lengthBefore + length <= VALUE_LENGTH_MAX && inserted + length <= INSERTED_LENGTH_MAX;
    if (!chosen || !fits) return { value: `\${${name}}`, unresolved: name };
    inserted += length;
    return chosen;
  };
  for (const name of variables.keys()) lookUp(name);
  return done;
}

function expand(
  text: string,
  resolve: (name: string, lengthBefore: number, fallback?: Expanded) => Expanded,
): Expanded {
  const open: OpenReference[] = [];
  let result: Expanded = { value: "" };
  let at = 0;
  for (const { 0: token, 1: name, 2: ending, index } of text.matchAll(TOKEN)) {
    result = joined(result, { value: text.slice(at, index) });
    at = index + token.length;
    const closed = token === "}" ? open.pop() : undefined;
    if (closed) {
      result = joined(closed.before, resolve(closed.name, closed.before.value.length, result));
    } else if (name === undefined) {
      const unresolved = token === "${" ? "" : undefined;
      result = joined(result, { value: token.replace("\\", ""), unresolved });
    } else if (ending === "}") {
      result = joined(result, resolve(name, result.value.length));
    } else {
      open.push({ name, before: result });
      result = { value: "" };
    }
  }
  result = joined(result, { value: text.slice(at) });
  for (const { name, before } of open.reverse()) {
    result = joined(before, { value: `\${${name}:-${result.value}`, unresolved: "" });
  }
  return result;
}

function joined(first: Expanded, second: Expanded): Expanded {
  return { value: first.value + second.value, unresolved: first.unresolved ?? second.unresolved };
}
