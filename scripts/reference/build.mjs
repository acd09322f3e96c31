// Builds the manual and the API reference as a static site: `npm run docs`. Another folder than
// site/ can be given.
//
// The pages and the sidebar come from docs/README.md, the API reference from the comments of the
// sources, without what is marked `@internal`. A broken link ends the run with an error.

import { cp, readFile, rm, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { sourceOf } from "../build.mjs";
import { ensureInstalled, installIn, Refusal, ROOT, runMain, runModule, say } from "../setup.mjs";
import { CONTENTS, chaptersOf } from "./contents.mjs";
import { replaceQuery, tuneSearch } from "./search.mjs";

/** The types as users get them. */
const DECLARATIONS = ".cache/reference";
/** For agents, which read text rather than pages. */
const INDEX = "llms.txt";
const PROJECT_PAGES = ["CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md", "proto/README.md"];
/** Its pages are about the source, and are not on the site. */
const CONTRIBUTING = "contributing/";
const LANGUAGES = ["console", "diff", "html", "http", "ini", "json", "nginx", "sh", "yaml"];

async function build(site) {
  await ensureInstalled();
  await installIn("scripts/reference", "what builds the reference");
  // These need the packages that were just installed.
  const { Application, ReflectionGroup } = await import("typedoc");
  const { groupApi } = await import("./api-groups.mjs");
  const { drawDiagrams } = await import("./diagrams.mjs");
  const chapters = chaptersOf(await readFile(join(ROOT, CONTENTS), "utf8"));
  const pages = chapters.flatMap((chapter) => chapter.pages);
  const paths = [CONTENTS, ...pages.map(({ path }) => path), ...PROJECT_PAGES];
  const options = { ...optionsFor(paths, await declareModules()), markdownItLoader: drawDiagrams };
  const app = await Application.bootstrapWithPlugins(options);
  const project = await app.convert();
  if (project === undefined) throw new Refusal("The sources have errors; they are above.");
  // The page has its name as a title already.
  project.readme[0].text = project.readme[0].text.replace(/^# .+/, "");
  // TypeDoc numbers the documents in the order in which they were given.
  const inOrder = project.documents.toSorted((a, b) => a.id - b.id);
  const documents = new Map(paths.map((path, index) => [path, prepare(inOrder[index])]));
  unlinkContributorPages(documents.get("CONTRIBUTING.md"));
  const documentOf = ({ path }) => documents.get(path);
  for (const page of pages) documentOf(page).name = page.title;

  const group = (title, children) =>
    Object.assign(new ReflectionGroup(title, project), { children });
  project.groups = [
    // TypeDoc shows the members of the group "none" without a heading.
    group("none", [documents.get(CONTENTS)]),
    ...chapters.map((chapter) => group(chapter.title, chapter.pages.map(documentOf))),
    group("API reference", project.children),
    group(
      "The project",
      PROJECT_PAGES.map((path) => documents.get(path)),
    ),
  ];
  const apart = groupApi(project, group);
  tuneSearch(app, new Map(pages.map((page) => [documentOf(page), page.topics])), apart);
  app.validate(project);
  await rm(site, { recursive: true, force: true });
  await app.generateDocs(project, site);
  if (app.logger.hasWarnings()) {
    throw new Refusal("The site is incomplete: fix the warnings above.");
  }
  await replaceQuery(site);
  await writeTexts(site, pages);
  say(`Open ${join(site, "index.html")}`);
}

function optionsFor(paths, entryPoints) {
  return {
    // Types that others mention are part of the reference, though they are not exported.
    plugin: ["typedoc-plugin-missing-exports"],
    internalModule: "mentioned types",
    name: "etask",
    entryPoints,
    sortEntryPoints: false,
    tsconfig: join(ROOT, DECLARATIONS, "tsconfig.json"),
    readme: join(ROOT, "README.md"),
    projectDocuments: paths.map((path) => join(ROOT, path)),
    navigation: { includeGroups: true },
    searchInDocuments: true,
    useFirstParagraphOfCommentAsSummary: true,
    customCss: join(ROOT, "scripts/reference/site.css"),
    highlightLanguages: ["js", "ts", "tsx", "python", "prisma", "sql", ...LANGUAGES],
    excludePrivate: true,
    excludeExternals: true,
    disableSources: true,
    includeHierarchySummary: false,
  };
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
      const text = (await readFile(path, "utf8")).replace(/^ \* @module\n/m, "");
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
  return document;
}

/** Turns `[title](contributing/glossary.md)` into the title, followed by the path as text. */
function unlinkContributorPages({ content }) {
  for (const [index, { kind, text }] of content.entries()) {
    if (kind !== "relative-link" || !text.startsWith(CONTRIBUTING)) continue;
    // TypeDoc keeps the brackets of a link in the texts around its target.
    const before = content[index - 1];
    before.text = before.text.replace(/\[([^[\]]+)\]\($/, "$1 (");
    content[index] = { kind: "code", text: `\`${text.split("#")[0]}\`` };
  }
}

/** The pages as text: separately, as the index links them, and all in one file. */
async function writeTexts(site, pages) {
  await cp(join(ROOT, INDEX), join(site, INDEX));
  for (const folder of ["docs", "skills"]) {
    await cp(join(ROOT, folder), join(site, folder), { recursive: true });
  }
  const paths = [INDEX, ...pages.map(({ path }) => path)];
  const texts = await Promise.all(paths.map((path) => readFile(join(ROOT, path), "utf8")));
  await writeFile(join(site, "llms-full.txt"), texts.join("\n"));
}

await runMain(() => build(resolve(process.argv[2] ?? join(ROOT, "site"))));
