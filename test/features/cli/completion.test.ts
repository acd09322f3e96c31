import { execFile } from "node:child_process";
import { chmod, writeFile } from "node:fs/promises";
import { delimiter, join } from "node:path";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { makeSandbox } from "./command.ts";
import { within } from "./within.ts";

const run = promisify(execFile);

test.each([
  ["ta", "tasks"],
  ["tasks re", "retry resolve remove replay"],
  ["help tasks re", "retry resolve remove replay"],
  ["schedules create nightly --overlap buffer", "bufferOne bufferAll"],
  ["schedules create nightly --overlap=buffer", "--overlap=bufferOne --overlap=bufferAll"],
  ["schedules create nightly --task disk.scrub --tim", "--time-zone --timeout"],
  ["--store embedded:x tasks wat", "watch"],
  ["tasks get --js", "--json"],
  ["limits re", "resume remove"],
  ["limits set stripe --re", "--ready --reset"],
  ["completion ", "bash zsh fish"],
  ["workers list ", "--at --help --version --store --app --env-file --json"],
  ["worker --app ", ""],
])("completion: after 'etask %s' may come %s", async (typed, expected) => {
  const { stdout } = await within("completion", "bash", "--", ...typed.split(" "));
  expect(stdout.trimEnd().replaceAll("\n", " ")).toBe(expected);
});

/** What each shell is told to do in order to complete two lines. */
const SHELLS: Readonly<Record<string, string>> = {
  bash: `
    source <(etask completion bash)
    complete -p etask | grep -q -- '-F _etask etask' || exit 1
    COMP_LINE='etask tasks li' COMP_POINT=14 COMP_WORDS=(etask tasks li) COMP_CWORD=2
    _etask; echo "\${COMPREPLY[@]}"
    COMP_LINE='etask tasks list --state=f' COMP_POINT=26
    COMP_WORDS=(etask tasks list --state = f) COMP_CWORD=5
    _etask; echo "\${COMPREPLY[@]}"`,
  zsh: `
    compdef() { [[ "$*" == "_etask etask" ]] || exit 1 }
    _describe() { local found="\${(P)2}"; print -r -- "\${\${found%%:*}#*=}" }
    source <(etask completion zsh)
    words=(etask tasks li) CURRENT=3; _etask
    words=(etask tasks list --state=f) CURRENT=4; _etask`,
  fish: `
    etask completion fish | source
    complete -C 'etask tasks li' | cut -f 1
    complete -C 'etask tasks list --state=f' | cut -f 1 | cut -d = -f 2`,
};

const installed = await Promise.all(
  Object.keys(SHELLS).map((shell) =>
    run(shell, ["-c", "true"]).then(
      () => [shell],
      () => [],
    ),
  ),
);

test.each(installed.flat())("completion: works in %s", async (shell) => {
  await using sandbox = await makeSandbox();
  const { directory } = sandbox;
  // Answers out of this process, each under the arguments that ask for it: no Node has to start.
  for (const typed of [[], ["--", "tasks", "li"], ["--", "tasks", "list", "--state=f"]]) {
    const args = ["completion", shell, ...typed];
    await writeFile(join(directory, args.join(" ")), (await within(...args)).stdout);
  }
  const command = join(directory, "etask");
  await writeFile(command, `#!/bin/sh\nexec cat "${directory}/$*"`);
  await chmod(command, 0o755);
  const { PATH = "" } = process.env;
  const env = { HOME: directory, PATH: [directory, PATH].join(delimiter) };
  const { stdout } = await run(shell, ["-c", SHELLS[shell] ?? ""], { env });
  expect(stdout).toBe("list\nfailed\n");
});
