/** etask words its advice for the command line. The page has buttons instead of those flags. */

const REWORDINGS: readonly (readonly [RegExp, string])[] = [
  [/\b(?:Pass|Add) --rerun STEP for /g, "Use the command line to rerun "],
  [/, pass --rerun[ =](?:STEP for )?/g, ", use the command line to rerun "],
  [/, and --rerun STEP for /g, ", and "],
  [/, or add --from[ =](.+) to repeat it and /g, ", or retry from $1 to repeat it and "],
  [/\b[Aa] cancel of (\S+) with --no-undo/g, '"End without undos" on $1'],
  [/: etask tasks resolve \S+(?: --step STEP)? --result JSON/g, "."],
  [/, so the command only shows the plan/g, ", so check the plan before you resolve it"],
];

/** Replaces the flags in etask's own sentences, and leaves all other text as it is. */
export function withoutFlags(text: string): string {
  return REWORDINGS.reduce((result, [flag, words]) => result.replace(flag, words), text);
}
