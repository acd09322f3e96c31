/**
 * Expands `${NAME}` and `${NAME:-default}` in the values of env files, as Next and Vite do.
 *
 * Unlike there, a reference that cannot be expanded stays as it is written, and so does a bare
 * `$word`, which is often part of a password. `\${` stands for the text `${`.
 */
import type { EnvValue } from "./env-file.ts";

/** A value with its references expanded. */
export interface Expanded {
  readonly value: string;
  /** The name in the first reference that remains; empty if that reference is malformed. */
  readonly unresolved?: string | undefined;
}

/** Matches `\${`, `${NAME}`, `${NAME:-`, a malformed `${`, or `}`. */
const TOKEN = /\\\$\{|\$\{(?:(\w+)(\}|:-))?|\}/g;
const DEPTH_MAX = 100;
/** Linux starts no program with a variable of more than 128 KiB. */
const VALUE_LENGTH_MAX = 100_000;
/** Limits all substitutions together, because nested references can grow exponentially. */
const INSERTED_LENGTH_MAX = 1_000_000;

/**
 * Expands every value of `variables`. A reference is looked up in `variables`, whatever their
 * order, and then in `env`, whose values are not expanded further. A circular reference, or one
 * that would exceed the size limits, stays in the text and is reported as `unresolved`.
 */
export function expandReferences(
  variables: ReadonlyMap<string, EnvValue>,
  env: NodeJS.Dict<string>,
): Map<string, Expanded> {
  const done = new Map<string, Expanded>();
  const expanding = new Set<string>();
  let inserted = 0;
  const lookUp = (name: string): Expanded | undefined => {
    const own = variables.get(name);
    if (!own) return typeof env[name] === "string" ? { value: env[name] } : undefined;
    if (!done.has(name) && !expanding.has(name) && expanding.size < DEPTH_MAX) {
      expanding.add(name);
      done.set(name, own.isLiteral ? { value: own.value } : expand(own.value, resolve));
      expanding.delete(name);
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

/**
 * Expands one value. Defaults can nest, as in `${A:-${B}}`, so `open` is a stack, and `result` is
 * the text of the innermost default, or of the whole value if the stack is empty.
 */
function expand(
  text: string,
  resolve: (name: string, lengthBefore: number, fallback?: Expanded) => Expanded,
): Expanded {
  // Each `${NAME:-` whose closing brace has not come yet, with the expanded text before it.
  const open: { readonly name: string; readonly before: Expanded }[] = [];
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
  // References that were never closed are put back as text.
  for (const { name, before } of open.reverse()) {
    result = joined(before, { value: `\${${name}:-${result.value}`, unresolved: "" });
  }
  return result;
}

function joined(first: Expanded, second: Expanded): Expanded {
  return { value: first.value + second.value, unresolved: first.unresolved ?? second.unresolved };
}
