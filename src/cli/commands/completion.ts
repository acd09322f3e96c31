/**
 * Defines `etask completion`, which has two uses. Without further words, it prints the completion
 * script for a shell. That script calls the command again at each Tab, with the words typed so far,
 * and the command then prints the possible completions, one per line.
 */
import { Argument, type Command } from "commander";
import type { Cli } from "../cli.ts";
import { type Completion, completionsFor } from "../completions.ts";

const EXAMPLES = `
The script asks etask for completions, so it works with every version. etask must be available as
a command: install it with npm install --global, or define etask() { npx etask "$@"; }.

Examples:
  $ echo 'source <(etask completion bash)' >> ~/.bashrc
  $ echo 'source <(etask completion zsh)' >> ~/.zshrc       # below the line with compinit
  $ etask completion fish > ~/.config/fish/completions/etask.fish
`;

/** The completion script of a shell, and the format of a line that it expects. */
interface Shell {
  readonly line: (completion: Completion) => string;
  readonly script: string;
}

/** Bash ends a word at `=`, so a completion must not repeat the text before it. */
const BASH = `
_etask() {
  local words line="\${COMP_LINE:0:COMP_POINT}" current="\${COMP_WORDS[COMP_CWORD]}" IFS=$' \\t\\n'
  read -ra words <<< "$line"
  [[ "$line" == *[[:space:]] ]] && words+=("")
  local whole="\${words[-1]}" IFS=$'\\n'
  [[ "$current" == "=" ]] && current=""
  COMPREPLY=($("\${words[0]}" completion bash -- "\${words[@]:1}" 2>/dev/null))
  COMPREPLY=("\${COMPREPLY[@]#"\${whole%"$current"}"}")
}
complete -o default -F _etask etask
`;

const ZSH = `
#compdef etask
_etask() {
  local -a found
  found=("\${(@f)$("\${words[1]}" completion zsh -- "\${(@)words[2,CURRENT]}" 2>/dev/null)}")
  if [[ -n "$found" ]]; then _describe etask found; else _files; fi
}
if [[ "\${funcstack[1]}" == _etask ]]; then _etask "$@"; else compdef _etask etask; fi
`;

const FISH = `
function __etask_complete
    set -l words (commandline -opc)
    set -l found ($words[1] completion fish -- $words[2..] (commandline -ct) 2>/dev/null)
    if set -q found[1]
        printf '%s\\n' $found
    else
        __fish_complete_path (commandline -ct)
    end
end
complete -c etask -f -a '(__etask_complete)'
`;

const SHELLS: Readonly<Record<string, Shell>> = {
  bash: { script: BASH, line: ({ word }) => word },
  zsh: { script: ZSH, line: ({ word, about }) => `${word}:${about}` },
  fish: { script: FISH, line: ({ word, about }) => `${word}\t${about}` },
};

/** Adds `etask completion`. */
export function addCompletion(program: Command, { output }: Cli): void {
  program
    .command("completion")
    .summary("print a shell completion script")
    .description("Prints a shell completion script.")
    .addArgument(new Argument("<shell>", "bash, zsh or fish").choices(Object.keys(SHELLS)))
    .argument("[words...]", "the words typed so far (passed by the script)")
    .addHelpText("after", EXAMPLES)
    .action((name: string, typed: readonly string[]) => {
      const shell = SHELLS[name] as Shell;
      if (typed.length === 0) output.text(shell.script.trimStart());
      else for (const each of completionsFor(program, typed)) output.text(`${shell.line(each)}\n`);
    });
}
