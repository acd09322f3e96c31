/**
 * Reduces an error message to its constant parts, so that similar failures can be grouped. For
 * example, `User 4711 not found (status 404)` becomes `User … not found (status 404)`.
 *
 * Email addresses and URLs are replaced first. The rest is split at *causes*: codes, such as an
 * HTTP status, that tell different failures apart and so must stay. In the text between them,
 * everything that looks variable is replaced.
 */

/** Addresses of people, and URLs. They are taken out first, because they may contain anything. */
const ADDRESSES: readonly RegExp[] = [
  /[^\s@"'`<>()[\],;:]+@[\p{L}\d-]+(?:\.[\p{L}\d-]+)*/gu,
  /\b[a-z][a-z\d+.-]*:\/\/[^\s"'`<>()]+/gi,
];

/** Codes that look like variable parts, but are kept because they tell causes apart. */
const CAUSES: readonly RegExp[] = [
  // A number that is called a status or a code, such as an exit code.
  /(?<=(?:status|code|errno|error|signal|sqlstate|exit(?:ed)?(?: with)?)["']?[ :=(]{1,3})-?\d[\dA-Z]{0,4}/,
  // An HTTP status after a verb, in brackets, or at the start.
  /(?<=^|[([]|(?:HTTP(?:\/[\d.]+)?|answered|responded|response|returned|received|got|failed)(?: with)?:? )[45]\d\d/,
  // Codes of databases, and codes in JSON.
  /\b(?:ORA-|E)\d{4,5}/,
  /"(?:code|error|reason|type)": ?"[a-z_.]{3,40}"/,
  /["']E(?:CONN|TIMED|NO|ACCES|PERM|PIPE|HOST|NET|ADDR|AI_)[a-z]*["']/,
];

/** The number of a failed step or undo, as in `send#2`. It is dropped: the first use has none. */
const STEP_NUMBER = /(?<=\S)#\d+(?= failed\b)|#\d+(?<= could not undo [^(]{1,200})/g;

let cachedCausePattern: RegExp | undefined;

/**
 * Returns one pattern for all causes, including a status before its phrase, as in `404 Not Found`.
 * It has one capture group, so `split` puts the causes at the odd indexes. It is built on first
 * use, because it needs `node:http`.
 */
function causePattern(): RegExp {
  if (cachedCausePattern) return cachedCausePattern;
  const phrases = Object.values(process.getBuiltinModule("node:http").STATUS_CODES).join("|");
  const beforePhrase = `\\b[1-5]\\d\\d(?=:? (?:${phrases}))`;
  const sources = [...CAUSES.map(({ source }) => source), beforePhrase];
  cachedCausePattern = new RegExp(`(${sources.join("|")})(?![\\w-]|[.:]\\d)`, "i");
  return cachedCausePattern;
}

/** The variable parts of a message, in the order in which they are removed. */
const PARTS_THAT_DIFFER: readonly RegExp[] = [
  // Quoted parts.
  /"[^"]*"|'[^']*'|`[^`]*`/g,
  // Names of hosts: with a port, with many parts, or with an ending that files do not have.
  /\b[a-z][\w-]*(?:\.[\w-]+)*:\d{2,5}\b/gi,
  /\b(?:[\w-]+\.){2,}[a-z]{2,}\b/gi,
  /\b(?:[\w-]+\.)+(?:com|org|net|io|dev|cloud|example|internal|local|lan)\b/gi,
  // Paths of files: those that end like the name of a file, and those that begin at the root.
  /(?<![\w./\\…@%+~-])[\w.@%+~-]*(?:\/[\w.@%+~()-]+)+\.[a-z][a-z\d]{0,4}\b(?!\/)/gi,
  /(?<![\w./…])(?:[a-z]:)?(?:[\\/][\w.@%+~-]+){2,}/gi,
  // Numbers and ids.
  /\b(?=\w*\d)[\w-]{6,}\b|\d+(?:\.\d+)*/g,
];

/** Replaces addresses, paths, numbers, ids and quoted parts with `…`, but keeps codes. */
export function commonMessage(message: string): string {
  const without = (parts: readonly RegExp[], whole: string) =>
    parts.reduce((text, part) => text.replace(part, "…"), whole);
  return without(ADDRESSES, message.replace(STEP_NUMBER, ""))
    .split(causePattern())
    .map((text, index) => (index % 2 === 1 ? text : without(PARTS_THAT_DIFFER, text)))
    .join("")
    .replace(/(?:…[\s,:/.-]*){2,}/g, "… ")
    .trimEnd()
    .slice(0, 200);
}
