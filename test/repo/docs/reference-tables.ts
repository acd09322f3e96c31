/** Writes the reference of commands from the command line, and that of options from their types. */
import ts from "@typescript/typescript6";
import type { Command, Option } from "commander";
import type { App } from "../../../src/app/app.ts";
import { createProgram } from "../../../src/cli/program.ts";
import {
  DELAY_OPTIONS,
  OPTION_TABLE,
  optionEffectIn,
  optionsFor,
  optionsWhere,
  TASK_OPTIONS,
} from "../../../src/task/define/enqueue-options.ts";
import {
  EFFECT_REASONS,
  type OptionCall,
  type OptionRow,
  SETTING_TABLE,
  type StepUse,
  type TopLevelUse,
} from "../../../src/task/define/option-table.ts";
import { filesIn, textOf } from "../tidy/files.ts";

const MARKED = /(<!-- generated: (.+?) -->\n)[\s\S]*?(<!-- end -->)/g;

/** A page with fresh text between its marks. */
export function regenerated(page: string, textFor: (name: string) => string): string {
  return page.replaceAll(MARKED, (_, begin, name, end) => `${begin}\n${textFor(name)}\n\n${end}`);
}

/**
 * The commands with one of these first words. A flag is explained where it first occurs. `latest`
 * has the last meaning of each flag in the sections before, which is not repeated either.
 */
export function commandsText(words: string, app: App, latest: Map<string, string>): string {
  const program = createProgram({ output: {}, env: {} } as never);
  const tops = program.commands.filter((each) => words.split(" ").includes(each.name()));
  const explained = new Set<string>();
  const flagText = ({ flags, long, description, argChoices, defaultValue }: Option) => {
    const meaning = `${flags} ${description}`;
    const isKnown = explained.has(meaning) || latest.get(`${long}`) === meaning;
    explained.add(meaning);
    latest.set(`${long}`, meaning);
    // `--at` has two meanings, which its value tells apart.
    if (isKnown)
      return { known: `\`${long === "--at" || flags.includes("<job-queue>") ? flags : long}\`` };
    const shown = argChoices ? `${long} <${argChoices.join("|")}>` : flags;
    const usual = typeof defaultValue === "string" ? ` (default: ${defaultValue})` : "";
    return { line: `  - \`${shown}\`: ${description}${usual}` };
  };
  const entryOf = (command: Command, name: string) => {
    const flags = command.options.filter(({ hidden }) => !hidden).map(flagText);
    const known = flags.flatMap((flag) => flag.known ?? []);
    // The completion's further words are those of its own script.
    const given = command.registeredArguments.filter((each) => each.name() !== "words");
    const args = given.map((each) => ` ${each.argChoices?.[0] ?? each.name().toUpperCase()}`);
    return [
      `- **\`etask ${name}${args.join("")}\`** ${sentencesOf(command.description())[0]}`,
      ...flags.flatMap((flag) => flag.line ?? []),
      ...(known.length > 0 ? [`  - as above: ${known.join(", ")}`] : []),
    ];
  };
  const lines = tops.flatMap((top) =>
    top.commands.length === 0
      ? entryOf(top, top.name())
      : top.commands.flatMap((each) => entryOf(each, `${top.name()} ${each.name()}`)),
  );
  return [lines.join("\n"), ...tops.flatMap((top) => methodsText(top.name(), app))].join("\n\n");
}

function methodsText(noun: string, app: App): string[] {
  const group = app[noun as keyof App];
  // `app.store` is the raw store, and has nothing to do with `etask store`.
  if (typeof group !== "object" || noun === "store") return [];
  const own = [Object.getPrototypeOf(group), group].flatMap(Object.getOwnPropertyNames);
  const files = ["app/tasks-and-workers", "broker/queues", "broker/limits", "schedule/schedules"];
  const source = files.map((file) => textOf(`src/${file}.ts`)).join("\n");
  const isInternal = (name: string) =>
    new RegExp(`@internal.*\\n(   \\*.*\\n)* +(async )?${name}\\(`).test(source);
  const names = own.filter((name) => name !== "constructor" && !isInternal(name));
  return [`In a program, \`app.${noun}\` has ${names.map((name) => `\`${name}\``).join(", ")}.`];
}

/** The text for a mark of docs/options.md: `ways`, `taken by CALL`, or the names of types. */
export function optionsPartText(mark: string): string {
  if (mark === "ways") return waysText();
  const call = /^taken by (\w+)$/.exec(mark)?.[1];
  return call ? takenText(call as OptionCall) : fieldsText(mark.split(" "));
}

/** Where the comment of a type applies, if the type declares a field of another one again. */
const PLACES: Readonly<Record<string, string>> = {
  DelayOptions: "In a call",
  RetryOptions: "In a definition",
};

/** A field of a type of options. */
interface Field {
  readonly name: string;
  readonly type: string;
  readonly isRequired: boolean;
  readonly comment: string;
}

/**
 * A list of the fields of these types, each with its whole comment. If a later type has a field
 * again, its comment goes below the first.
 */
function fieldsText(types: readonly string[]): string {
  const byName = Map.groupBy(types.flatMap(fieldsOf), ({ name }) => name);
  const items = [...byName.values()].flatMap((fields) => {
    const [field, ...again] = fields as [Field, ...Field[]];
    if (field.comment === "") throw new Error(`${field.type}.${field.name} has no comment.`);
    const note = noteOf(field, types);
    return [
      wrapped(`\`${field.name}\`${note && ` (${note})`}: ${field.comment}`, "- "),
      ...again
        .filter(({ comment }) => comment !== "")
        .map(({ type, comment }) => wrapped(`${PLACES[type] ?? type}: ${comment}`, "  - ")),
    ];
  });
  return items.join("\n");
}

/** Says where an option is allowed, or that it is required. */
function noteOf({ name, type, isRequired }: Field, types: readonly string[]): string {
  if (isRequired) return "required";
  if (type === "RetryOptions") return "definition only";
  if (!types.includes("TaskOptions")) return "";
  if (!TASK_OPTIONS.includes(name)) return "`delay` only";
  return DELAY_OPTIONS.includes(name) ? "" : "definition only";
}

/** The public fields that a type declares itself, without those that it inherits. */
function fieldsOf(type: string): Field[] {
  return membersOf(declarationOf(type)).flatMap((member) => {
    if (!member.name || !ts.isIdentifier(member.name)) return [];
    const [doc] = ts.getJSDocCommentsAndTags(member).filter(ts.isJSDoc);
    const text = ts.getTextOfJSDocComment(doc?.comment) ?? "";
    const comment = text.replaceAll(/\{@link (.+?) ?\}/g, "`$1`");
    return [{ name: member.name.text, type, isRequired: !member.questionToken, comment }];
  });
}

function declarationOf(type: string): ts.Node {
  const declares = new RegExp(`^export (interface|type) ${type}\\b`, "m");
  // `etask/bullmq` has BullMQ's types, some with the same names.
  const paths = filesIn("src", /\.ts$/).filter(
    (path) => !path.startsWith("src/bullmq/") && declares.test(textOf(path)),
  );
  const [found, second] = paths
    .map((path) => ts.createSourceFile(path, textOf(path), ts.ScriptTarget.Latest, true))
    .flatMap(({ statements }) => [...statements])
    .filter((each) => ts.isInterfaceDeclaration(each) || ts.isTypeAliasDeclaration(each))
    .filter(({ name }) => name.text === type);
  if (!found || second) throw new Error(`Exactly one file must export ${type}; got [${paths}].`);
  return found;
}

function membersOf(node: ts.Node): readonly ts.TypeElement[] {
  if (ts.isInterfaceDeclaration(node) || ts.isTypeLiteralNode(node)) return node.members;
  if (ts.isTypeAliasDeclaration(node)) return membersOf(node.type);
  return ts.isIntersectionTypeNode(node) ? node.types.flatMap(membersOf) : [];
}

/** The task options that a call takes, beside its own. */
function takenText(call: OptionCall): string {
  const names = optionsFor(call).map((name) => `\`${name}\``);
  return wrapped(`It also takes these [task options](#task-options): ${names.join(", ")}.`, "");
}

const COLUMNS = 120;
/** A code span stays on one line. So does `from 1.`, since `1.` would begin a list. */
const WORD = /(?:`[^`]*`|\S)+(?: 1\.(?!\S))?/g;

/** A text in lines of the page's width, which are indented to stay under `bullet`. */
function wrapped(text: string, bullet: string): string {
  const lines: string[] = [];
  for (const word of text.replaceAll(/\s+/g, " ").match(WORD) ?? []) {
    const longer = `${lines.at(-1)} ${word}`;
    if (lines.length === 0) lines.push(bullet + word);
    else if (longer.length <= COLUMNS) lines[lines.length - 1] = longer;
    else lines.push(" ".repeat(bullet.length) + word);
  }
  return lines.join("\n");
}

const WAYS: Readonly<Record<TopLevelUse | StepUse, string>> = {
  start: "`signalOrStart`",
  schedule: "Schedule",
  byName: "By name",
  run: "Step",
  chunk: "Chunk",
  part: "Canvas part",
  edit: "Edit of the input",
  retry: "Manual retry",
};

const CALLS: Readonly<Record<Exclude<OptionCall, "delay" | "change">, string>> = {
  remote: "HTTP and SQL",
  cli: "`etask enqueue`",
  start: "`signalOrStart`",
  schedule: "a schedule, for its tasks",
  step: "`ctx.run` and `ctx.map`",
};

/** The cells of the table of options. Options whose cells are the same share a line. */
function waysText(): string {
  const ways = Object.keys(WAYS) as (keyof typeof WAYS)[];
  const notes = Object.keys(EFFECT_REASONS);
  const listed = (options: readonly string[]) => options.map((each) => `\`${each}\``).join(", ");
  const line = (cells: readonly string[]) => `| ${cells.join(" | ")} |`;
  const lines = new Map<string, string[]>();
  const rows = Object.entries<OptionRow>({ ...OPTION_TABLE, ...SETTING_TABLE });
  for (const [option, row] of rows.filter(([, { defined }]) => defined !== "refuses")) {
    const cells = ways.map((way) => {
      const cell = optionEffectIn(row, way) as string;
      return notes.includes(cell) ? `${cell.split(":")[0]} (${notes.indexOf(cell) + 1})` : cell;
    });
    lines.set(cells.join(" | "), [...(lines.get(cells.join(" | ")) ?? []), option]);
  }
  const refused = Object.entries(CALLS).map(([call, name]) => {
    const own = rows.filter(([, { given }]) => given.delay && !given[call as OptionCall]);
    return line([name, listed(own.map(([option]) => option))]);
  });
  const changed = listed(optionsWhere(({ given }) => given.change));
  const shared = listed(optionsWhere(({ reaches }) => reaches.parts));
  return [
    line(["Option", ...Object.values(WAYS)]),
    `|${"---|".repeat(ways.length + 1)}`,
    ...[...lines].map(([cells, options]) => line([listed(options), cells])),
    "",
    ...Object.values(EFFECT_REASONS).map(
      (reason, index) => `${index + 1}. ${reason[0]?.toUpperCase()}${reason.slice(1)}.`,
    ),
    "",
    "A call applies the options that it is given, or refuses them:",
    "",
    ...[line(["Call", "Refuses"]), "|---|---|", ...refused],
    line(["an edit or a manual retry", `all except ${changed}`]),
    "",
    `A canvas passes ${shared} on to its parts. Any step inherits \`priority\`.`,
    "As an exception, `ctx.run` and `ctx.map` take `unique: false`.",
  ].join("\n");
}

function sentencesOf(text: string): string[] {
  return text.replaceAll(/\s+/g, " ").split(/(?<=\.) (?=[A-Z`])/);
}
