import { existsSync } from "node:fs";
import { join } from "node:path";
import ts from "@typescript/typescript6";
import { expect, test } from "vitest";
import { sourceOf } from "../../../scripts/build.mjs";
import { ERROR_CODES } from "../../../src/base/errors.ts";
import { filesIn, ROOT, textOf } from "./files.ts";
import {
  cyclesIn,
  endLineOf,
  importCycles,
  importsOf,
  lineOf,
  nodesIn,
  parse,
  readSources,
  type Source,
} from "./sources.ts";

// The style of the house as a test. Each rule lists everything that breaks it; CONTRIBUTING.md says
// why the rules are what they are. There is no list of exceptions: change the code, or the rule.

const FUNCTION_LINES_MAX = 70;
const LINE_LENGTH_MAX = 100;
const SCRIPTS_MAX = 14;

/** A folder of `src/` may import itself and whatever stands before its line. */
const FLOORS: readonly (readonly string[])[] = [
  ["base"],
  ["store"],
  ["coordination", "env"],
  ["task"],
  ["broker", "backend", "host", "codec"],
  ["schedule"],
  ["canvas"],
  ["worker", "beat", "kinds"],
  ["diagnosis"],
  ["app"],
  ["metrics", "testing", "client"],
  ["otel", "probe"],
  ["dashboard"],
  ["cli", "ai", "bullmq"],
];

/** Packages that only some folders may import, because others are used without them. */
const PACKAGE_HOMES: Readonly<Record<string, readonly string[]>> = {
  "@grpc/grpc-js": ["src/kinds/rpc/"],
  "@grpc/proto-loader": ["src/kinds/rpc/"],
  protobufjs: ["src/store/etcd/", "src/kinds/rpc/"],
  lmdb: ["src/store/embedded/"],
  ai: ["src/ai/"],
  commander: ["src/cli/"],
  undici: ["src/kinds/http/"],
  dotenv: ["src/env/"],
  "@exodus/bytes": ["src/base/text/body-text.ts"],
  "ipaddr.js": ["src/kinds/http/"],
  "@opentelemetry/api": ["src/otel/"],
};

const TIME_AND_CHANCE = {
  // What runs in browsers has no clock of ours.
  homes: ["src/base/time/clock.ts", "src/base/values/random.ts", "src/client/events.ts"],
  uses: [
    ...["Date.now", "Math.random", "process.hrtime", "performance.now", "crypto.randomUUID"],
    ...["setTimeout", "setInterval", "setImmediate", "randomUUID", "randomBytes", "randomInt"],
    ...["node:timers", "node:timers/promises"],
  ],
};

const TERMINAL = {
  // The second ends a process as the signal would that it was sent.
  homes: ["src/cli/", "src/base/process/stop-at-signals.ts", "src/base/events/event-log.ts"],
  uses: ["process.exit", "process.exitCode", "process.stdout", "process.stderr", "console"],
};

const sources = readSources("src");
const product = sources.filter((source) => !source.test);
const everything = [
  ...sources,
  ...readSources("test", "sim", "chaos", "soak", "scripts", "examples", "bench"),
];

function expectNone(findings: readonly string[]): void {
  if (findings.length > 0) throw new Error(`${findings.length} to mend:\n${findings.join("\n")}`);
}

function at(source: Source, node: ts.Node): string {
  return `${source.path}:${lineOf(source.tree, node)}`;
}

/**
 * The name of a path's place in {@link FLOORS}: its folder, or "app" for what joins the folders.
 */
function folderOf(path: string): string {
  const [, folder = "", file] = path.split("/");
  return file === undefined ? "app" : folder;
}

function floorOf(path: string): number {
  return FLOORS.findIndex((floor) => floor.includes(folderOf(path)));
}

/** `a.b` for a property access of a plain name, and plain names that are called or constructed. */
function usedName(node: ts.Node): string | undefined {
  if (ts.isPropertyAccessExpression(node) && ts.isIdentifier(node.expression)) {
    return `${node.expression.text}.${node.name.text}`;
  }
  if (ts.isCallExpression(node) && ts.isIdentifier(node.expression)) return node.expression.text;
  return undefined;
}

function usesOutside({ homes, uses }: { homes: readonly string[]; uses: readonly string[] }) {
  const outside = product.filter(({ path }) => !homes.some((home) => path.startsWith(home)));
  return outside.flatMap((source) => [
    ...nodesIn(source.tree).flatMap((node) => {
      const name = usedName(node);
      const found = uses.find((use) => name === use || name?.startsWith(`${use}.`));
      if (found !== undefined) return [`${at(source, node)} uses ${found}`];
      const date = ts.isNewExpression(node) && node.expression.getText(source.tree) === "Date";
      const readsClock = date && (node.arguments?.length ?? 0) === 0 && uses.includes("Date.now");
      return readsClock ? [`${at(source, node)} uses new Date()`] : [];
    }),
    ...importsOf(source)
      .filter(({ target }) => uses.includes(target))
      .map(({ target, line }) => `${source.path}:${line} imports ${target}`),
  ]);
}

test("tidy: a folder imports lower floors only, and siblings do not import each other", () => {
  const findings = product.flatMap((source) => {
    if (source.path === "src/index.ts") return [];
    const floor = floorOf(source.path);
    if (floor === -1) return [`${source.path} is on no floor`];
    return importsOf(source)
      .filter(({ local, target }) => local && folderOf(target) !== folderOf(source.path))
      .filter(({ target }) => !(target.startsWith("src/") && floorOf(target) < floor))
      .map(({ line, target }) => `${source.path}:${line} imports ${target}`);
  });
  expectNone(findings);
});

test("tidy: the rooms of a folder import each other one way", () => {
  const subfolderOf = (path: string) => /^src\/[^/]+\/[^/]+(?=\/)/.exec(path)?.[0];
  const edges = new Map<string, string[]>();
  for (const source of product) {
    const subfolder = subfolderOf(source.path);
    if (subfolder === undefined) continue;
    const others = importsOf(source).flatMap(({ target }) => subfolderOf(target) ?? []);
    const beside = others.filter(
      (other) => other !== subfolder && folderOf(other) === folderOf(subfolder),
    );
    edges.set(subfolder, [...(edges.get(subfolder) ?? []), ...beside]);
  }
  expectNone(cyclesIn(edges).map((cycle) => cycle.join(" <-> ")));
});

test("tidy: an exported name means one thing", () => {
  const namedByBullmq = (
    "ClusterOptions DebounceOptions Metrics MetricsOptions QueueOptions Repeat RetryOptions " +
    "Telemetry Worker WorkerOptions"
  ).split(" ");
  const homes = new Map<string, Set<string>>();
  for (const { path, tree } of product) {
    if (path.includes("/generated/")) continue;
    for (const statement of tree.statements.filter(isExported)) {
      const name = declaredName(statement, tree);
      if (path.startsWith("src/bullmq/") && namedByBullmq.includes(name)) continue;
      homes.set(name, (homes.get(name) ?? new Set()).add(path));
    }
  }
  const several = [...homes].filter(([, paths]) => paths.size > 1);
  expectNone(several.map(([name, paths]) => `${name} is in ${[...paths].join(" and ")}`));
});

test("tidy: only src/task/ knows what older versions must not touch", () => {
  const findings = everything
    .filter(({ path }) => !path.startsWith("src/task/"))
    .flatMap((source) =>
      importsOf(source)
        .filter(({ target }) => target === "src/task/compat-levels.ts")
        .map(
          ({ line, target }) =>
            `${source.path}:${line} imports ${target}: see task-format.ts there`,
        ),
    );
  expectNone(findings);
});

test("tidy: nothing inside imports more than types from src/index.ts", () => {
  // etask/bullmq is built on that entry as a user's program is, and opens an app anyway.
  const inside = sources.filter(({ path }) => !path.startsWith("src/bullmq/"));
  const findings = inside.flatMap((source) =>
    importsOf(source)
      .filter(({ target, value }) => target === "src/index.ts" && value)
      .map(({ line }) => `${source.path}:${line} loads src/index.ts, and with it everything`),
  );
  expectNone(findings);
});

test("tidy: a package is a dependency and imported only where its users load it", () => {
  const { dependencies, peerDependencies } = JSON.parse(textOf("package.json"));
  const findings = product.flatMap((source) =>
    importsOf(source).flatMap(({ local, target, line }) => {
      if (local || target.startsWith("node:")) return [];
      if (!Object.hasOwn({ ...dependencies, ...peerDependencies }, target)) {
        return [`${source.path}:${line} imports ${target}, which is not a dependency`];
      }
      const homes = PACKAGE_HOMES[target] ?? [""];
      if (homes.some((home) => source.path.startsWith(home))) return [];
      return [`${source.path}:${line} imports ${target}, which only ${homes.join(", ")} may`];
    }),
  );
  expectNone(findings);
});

test("tidy: time and chance come from base/time/clock.ts and base/values/random.ts alone", () => {
  expectNone(usesOutside(TIME_AND_CHANCE));
});

test("tidy: only the command line ends the process or writes to the terminal", () => {
  expectNone(usesOutside(TERMINAL));
});

test("tidy: no files import one another in a circle, not even for types", () => {
  // The contract imports nothing but types, so this shows that such imports count.
  const contract = sources.filter(({ path }) => path === "src/store/store.ts");
  const back = parse("src/store/part.ts", 'type Back = import("./store.ts").Store;');
  expectNone(importCycles([...contract, back]).length === 1 ? [] : ["a circle was missed"]);
  const checked = [...sources, ...readSources("sim")];
  expectNone(importCycles(checked).map((cycle) => cycle.join(" <-> ")));
});

test(`tidy: a function has at most ${FUNCTION_LINES_MAX} lines`, () => {
  const findings = everything
    .filter((source) => !source.test)
    .flatMap((source) =>
      nodesIn(source.tree)
        .filter(ts.isFunctionLike)
        .flatMap((node) => {
          const lines = endLineOf(source.tree, node) - lineOf(source.tree, node) + 1;
          return lines > FUNCTION_LINES_MAX ? [`${at(source, node)} has ${lines}`] : [];
        }),
    );
  expectNone(findings);
});

test(`tidy: a line of code has at most ${LINE_LENGTH_MAX} characters, also in the docs`, () => {
  const inCode = everything.flatMap(({ path, lines }) =>
    lines.flatMap((line, index) => tooLong(path, index, line)),
  );
  const inDocs = [
    "README.md",
    ...filesIn("docs", /\.md$/),
    ...filesIn("skills", /\.md$/),
    ...filesIn("contributing", /\.md$/),
  ].flatMap((path) => {
    let fenced = false;
    return textOf(path)
      .split("\n")
      .flatMap((line, index) => {
        if (line.trimStart().startsWith("```")) fenced = !fenced;
        return fenced ? tooLong(path, index, line) : [];
      });
  });
  expectNone([...inCode, ...inDocs]);
});

/** Text literals do not count: nobody can break a sentence in the middle, and no formatter does. */
const LITERAL = /(["'`/])(?:\\.|(?!\1).)*\1|`[^`]*$/g;

function tooLong(path: string, index: number, line: string): readonly string[] {
  const comment = /^\s*(?:\*|\/\/|\/\*)/.test(line);
  const { length } = comment ? line : line.replace(LITERAL, '""');
  return length > LINE_LENGTH_MAX ? [`${path}:${index + 1} has ${length}`] : [];
}

test("tidy: the parts of the language that the house does without are not used", () => {
  const findings = everything.flatMap((source) =>
    nodesIn(source.tree).flatMap((node) => {
      const what = banned(node);
      return what === undefined ? [] : [`${at(source, node)} has ${what}`];
    }),
  );
  expectNone(findings);
});

/** Biome bans the other parts. Its rules for these miss `declare enum` and `declare global`. */
function banned(node: ts.Node): string | undefined {
  if (ts.isEnumDeclaration(node)) return "an enum";
  // `declare module "…"` only adds types to a module.
  if (ts.isModuleDeclaration(node) && !ts.isStringLiteral(node.name)) return "a namespace";
  if (ts.isHeritageClause(node) && node.token === ts.SyntaxKind.ExtendsKeyword) {
    const [base] = ts.isClassLike(node.parent) ? node.types : [];
    const name = base?.expression.getText() ?? "Error";
    // Users derive from the tasks, so examples and tests do; a decorator of a store passes most on.
    const meant = name.endsWith("Error") || ["BaseTask", "RpcTask", "PassingStore"].includes(name);
    // BullMQ's API prescribes classes that are event emitters.
    const isBullmq = ["Emitter", "QueueBase", "QueueGetters"].includes(name);
    if (!meant && !isBullmq) return `a class derived from ${name}`;
  }
  return undefined;
}

test("tidy: no comment exempts code from Biome's bans", () => {
  // Without the name of a rule, it exempts from a whole group.
  const exempts = /biome-ignore.*\slint(\/\w+(\/no(Default|Explicit|NonNull|Parameter)\w+)?)?[: ]/;
  const findings = everything.flatMap(({ path, lines }) =>
    lines.flatMap((line, index) => (exempts.test(line) ? [`${path}:${index + 1}`] : [])),
  );
  // Code for BullMQ needs a default export, and type parameters that default to `any`.
  const allowed = ["src/bullmq/index.ts", "src/bullmq/types.ts"];
  expect(findings.map((place) => place.split(":")[0])).toEqual(allowed);
});

test("tidy: no literal is spread only to save lines", () => {
  const findingsIn = (source: Source) =>
    nodesIn(source.tree)
      .filter(isSpreadLiteral)
      .map((node) => `${at(source, node)} spreads a literal: write its members in its place`);
  const sample = parse("src/a.ts", "f({ ...{ a }, ...(b && { b }) }, [...[c], ...[d].flat()]);");
  expectNone(findingsIn(sample).length === 2 ? [] : ["the sample has two such spreads"]);
  expectNone(sources.flatMap(findingsIn));
});

function isSpreadLiteral(node: ts.Node): boolean {
  if (ts.isSpreadAssignment(node)) return ts.isObjectLiteralExpression(node.expression);
  return ts.isSpreadElement(node) && ts.isArrayLiteralExpression(node.expression);
}

test("tidy: every exported declaration says what it promises", () => {
  const findings = product.flatMap((source) => {
    // Overloads are documented once, at the first.
    const seen = new Set<string>();
    return source.tree.statements.filter(isExported).flatMap((statement) => {
      const name = declaredName(statement, source.tree);
      if (seen.has(name)) return [];
      seen.add(name);
      const documented = ts.getJSDocCommentsAndTags(statement).some(ts.isJSDoc);
      return documented ? [] : [`${at(source, statement)} exports ${name} without a comment`];
    });
  });
  expectNone(findings);
});

function isExported(statement: ts.Statement): boolean {
  const modifiers = ts.canHaveModifiers(statement) ? (ts.getModifiers(statement) ?? []) : [];
  return modifiers.some((modifier) => modifier.kind === ts.SyntaxKind.ExportKeyword);
}

function declaredName(statement: ts.Statement, tree: ts.SourceFile): string {
  if (ts.isVariableStatement(statement)) {
    return statement.declarationList.declarations.map((each) => each.name.getText(tree)).join();
  }
  const { name } = statement as ts.DeclarationStatement;
  return name?.getText(tree) ?? "something";
}

test("tidy: docs/errors.md has a heading for every error code and for nothing else", () => {
  const headings = [...textOf("docs/errors.md").matchAll(/^#{2,4} `?([A-Z]+(?:_[A-Z]+)+)`?/gm)];
  const documented = headings.map(([, code]) => code ?? "");
  const codes: readonly string[] = ERROR_CODES;
  expectNone([
    ...codes.filter((code) => !documented.includes(code)).map((code) => `${code} has no heading`),
    ...documented.filter((code) => !codes.includes(code)).map((code) => `${code} is no error code`),
  ]);
});

test("tidy: docs/telemetry.md names every event, and no other", () => {
  const named = (text: string) => new Set(text.match(/etask(?::[a-z]+(?:-[a-z]+)*){2}/g) ?? []);
  const events = named(textOf("src/base/events/event-payloads.ts"));
  const documented = named(textOf("docs/telemetry.md"));
  expectNone([
    ...[...events].filter((name) => !documented.has(name)).map((name) => `${name} is not there`),
    ...[...documented].filter((name) => !events.has(name)).map((name) => `${name} is no event`),
  ]);
});

test("tidy: package.json points at sources that exist and stays small", () => {
  const manifest = JSON.parse(textOf("package.json")) as {
    exports: object;
    bin: object;
    scripts: object;
  };
  const targets = [...leaves(manifest.exports), ...leaves(manifest.bin)];
  const missing = targets
    .map((target) =>
      target.replace(
        /^\.\/dist\/(.*?)(\.d\.c?ts|\.c?js)$/,
        (_all, path) => `src/${sourceOf(path)}.ts`,
      ),
    )
    .filter((path) => !existsSync(join(ROOT, path)))
    .map((path) => `${path} does not exist`);
  const { length } = Object.keys(manifest.scripts);
  expectNone([...missing, ...(length > SCRIPTS_MAX ? [`there are ${length} scripts`] : [])]);
});

function leaves(value: unknown): readonly string[] {
  if (typeof value === "string") return [value];
  return value !== null && typeof value === "object" ? Object.values(value).flatMap(leaves) : [];
}

test("tidy: what is left to do has an issue", () => {
  // Put together, so that this line is not found itself.
  const marker = new RegExp(`\\b(${["TO", "FIX", "XX"].join("|")})(DO|ME|X)\\b(?!.*#\\d)`);
  const docs = [
    "README.md",
    "CONTRIBUTING.md",
    ...filesIn("docs", /\.md$/),
    ...filesIn("skills", /\.md$/),
    ...filesIn("contributing", /\.md$/),
  ];
  const texts = [
    ...everything.map(({ path, lines }) => ({ path, lines })),
    ...docs.map((path) => ({ path, lines: textOf(path).split("\n") })),
  ];
  const findings = texts.flatMap(({ path, lines }) =>
    lines.flatMap((line, index) => (marker.test(line) ? [`${path}:${index + 1}`] : [])),
  );
  expectNone(findings);
});

test("tidy: every test runs, every time, once", () => {
  const findings = everything
    .filter((source) => source.test)
    .flatMap((source) =>
      nodesIn(source.tree).flatMap((node) => {
        const what = bentTest(node);
        return what === undefined ? [] : [`${at(source, node)} has ${what}`];
      }),
    );
  expectNone(findings);
});

function bentTest(node: ts.Node): string | undefined {
  if (ts.isPropertyAccessExpression(node) && rootIsTest(node)) {
    const bent = ["skip", "only", "todo", "fails", "skipIf", "runIf"].includes(node.name.text);
    return bent ? `.${node.name.text}` : undefined;
  }
  if (ts.isExpressionStatement(node) && node.getText().startsWith("fc.assert(")) {
    return "an fc.assert without await";
  }
  if (!ts.isCallExpression(node) || !rootIsTest(node)) return undefined;
  const options = node.arguments.filter(ts.isObjectLiteralExpression);
  const names = options.flatMap((each) => each.properties.map((property) => property.name));
  const bent = names.find((name) => ["retry", "repeats"].includes(name?.getText() ?? ""));
  return bent && `an option ${bent.getText()}`;
}

function rootIsTest(node: ts.Expression): boolean {
  let root = node;
  while (ts.isPropertyAccessExpression(root) || ts.isCallExpression(root)) root = root.expression;
  return ts.isIdentifier(root) && ["test", "it", "describe"].includes(root.text);
}
