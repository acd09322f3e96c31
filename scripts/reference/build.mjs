// Builds the API reference, with the guides, as a static site: `npm run docs`. Another folder than
// site/ can be given.
//
// Everything comes from the comments of the sources, without what is marked `@internal` or
// `@deprecated`, and from docs/. A link that leads nowhere ends the run with an error.

import { cp, readFile, rm, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { sourceOf } from "../build.mjs";
import { ensureInstalled, installIn, Refusal, ROOT, runMain, runModule, say } from "../setup.mjs";

/** The types as users get them. */
const DECLARATIONS = ".cache/reference";
/** For agents, which read text rather than pages. */
const INDEX = "llms.txt";
/** The section of the index that is for nobody in a hurry. */
const OPTIONAL = "Optional";
const MORE_PAGES = ["CHANGELOG.md", "CONTRIBUTING.md"];
const LANGUAGES = ["console", "html", "http", "ini", "json", "mermaid", "nginx", "sh", "yaml"];

async function build(site) {
  await ensureInstalled();
  await installIn("scripts/reference", "what builds the reference");
  const { Application, ReflectionGroup } = await import("typedoc");
  const entryPoints = await declareModules();
  const index = await readFile(join(ROOT, INDEX), "utf8");
  const sections = sectionsOf(index);
  const app = await Application.bootstrapWithPlugins({
    // Types that others mention are part of the reference, though they are not exported.
    plugin: ["typedoc-plugin-missing-exports"],
    internalModule: "mentioned types",
    name: "etask",
    entryPoints,
    tsconfig: join(ROOT, DECLARATIONS, "tsconfig.json"),
    readme: join(ROOT, "README.md"),
    projectDocuments: sections.flatMap(({ pages }) => pages.map((path) => join(ROOT, path))),
    navigation: { includeGroups: true },
    highlightLanguages: ["js", "ts", "tsx", "python", "prisma", "sql", ...LANGUAGES],
    excludePrivate: true,
    excludeExternals: true,
    disableSources: true,
    includeHierarchySummary: false,
  });
  app.converter.on("resolveBegin", ({ project }) => removeDeprecated(project));
  const project = await app.convert();
  if (project === undefined) throw new Refusal("The sources have errors; they are above.");
  // The page has its name as a title already.
  project.readme[0].text = project.readme[0].text.replace(/^# .+/, "");
  const documents = [...project.documents];
  documents.forEach(prepare);
  const groups = sections.map(({ title, pages }) =>
    Object.assign(new ReflectionGroup(title === OPTIONAL ? "Background" : title, project), {
      children: documents.splice(0, pages.length),
    }),
  );
  project.groups = [...groups, ...project.groups.filter(({ title }) => title !== "Documents")];
  app.validate(project);
  await rm(site, { recursive: true, force: true });
  await app.generateDocs(project, site);
  if (app.logger.hasWarnings()) {
    throw new Refusal("The reference is incomplete: mend what the warnings above are about.");
  }
  await writeTexts(site, index, sections);
  say(`The reference begins at ${join(site, "index.html")}`);
}

function removeDeprecated(project) {
  for (const each of Object.values(project.reflections)) {
    const comments = [each.comment, each.signatures?.[0]?.comment];
    if (comments.some((comment) => comment?.getTag("@deprecated"))) project.removeReflection(each);
  }
}

/** The sections of the index, with the paths of their pages. */
function sectionsOf(index) {
  const sections = index.split(/^## /m).slice(1);
  const found = sections.map((text) => ({
    title: text.slice(0, text.indexOf("\n")),
    pages: [...text.matchAll(/^- \[[^\]]+\]\((.+?)\)/gm)].map(([, path]) => path),
  }));
  return [...found, { title: "The project", pages: MORE_PAGES }];
}

/**
 * Writes the declarations of all modules, and returns the paths of those that users import, which
 * get the names by which they are imported.
 */
async function declareModules() {
  const options = ["--noCheck", "--emitDeclarationOnly", "--stripInternal"];
  const args = ["-p", "tsconfig.build.json", ...options, "--outDir", DECLARATIONS];
  const code = await runModule("typescript/bin/tsc", args);
  if (code !== 0) throw new Refusal("The sources have errors; they are above.");
  const config = { extends: "../../tsconfig.json", include: ["."] };
  await writeFile(join(ROOT, DECLARATIONS, "tsconfig.json"), JSON.stringify(config));

  const { name, exports } = JSON.parse(await readFile(join(ROOT, "package.json"), "utf8"));
  const modules = Object.entries(exports).filter(([, { types }]) => types !== undefined);
  return Promise.all(
    modules.map(async ([subpath, { types }]) => {
      const path = join(ROOT, DECLARATIONS, sourceOf(types.default.slice("./dist/".length)));
      const text = await readFile(path, "utf8");
      const tag = `@module ${join(name, subpath)}`;
      const named = text.startsWith("/**")
        ? text.replace(/\s*\*\//, `\n * ${tag}\n */`)
        : `/** ${tag} */\n${text}`;
      await writeFile(path, named);
      return path;
    }),
  );
}

/** Gives a page the name that stands in its first line, and links the anchors that it will have. */
function prepare(document) {
  const [first] = document.content;
  document.name = /^# (.+)$/m.exec(first?.text)?.[1] ?? document.name;
  for (const part of document.content) {
    // GitHub keeps each hyphen of a heading, the builder only one of several.
    if (part.targetAnchor) part.targetAnchor = part.targetAnchor.replace(/-+/g, "-");
  }
}

/**
 * The pages as text: separately, as the index links them, and in one file without those that the
 * index calls optional.
 */
async function writeTexts(site, index, sections) {
  await cp(join(ROOT, INDEX), join(site, INDEX));
  await cp(join(ROOT, "docs"), join(site, "docs"), { recursive: true });
  const needed = sections.slice(
    0,
    sections.findIndex(({ title }) => title === OPTIONAL),
  );
  const paths = needed.flatMap(({ pages }) => pages);
  const texts = await Promise.all(paths.map((path) => readFile(join(ROOT, path), "utf8")));
  await writeFile(join(site, "llms-full.txt"), [index, ...texts].join("\n"));
}

await runMain(() => build(resolve(process.argv[2] ?? join(ROOT, "site"))));
