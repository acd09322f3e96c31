/** The advice of a finding: its next step, its caution and its command. */
import type { Concern } from "../../src/client/index.ts";
import { Command, CommandTemplate } from "./basics.tsx";
import { Caution } from "./confirm.tsx";

type Advised = Partial<
  Pick<Concern, "advice" | "hint" | "caution" | "command" | "commandTemplate">
>;

/** The next step in words, with its caution. */
export function NextStep({ of }: { readonly of: Advised }) {
  const { advice, command, commandTemplate = command, hint = !commandTemplate && advice } = of;
  return (
    <>
      {hint && <p class="advice">{hint}</p>}
      <Caution text={of.caution} />
    </>
  );
}

/** The whole command on a line of its own. `isFolded`: the page offers another way to do it. */
export function AdvisedCommand({
  of: { command, commandTemplate },
  isFolded = false,
}: {
  readonly of: Advised;
  readonly isFolded?: boolean;
}) {
  const shown = commandTemplate ? (
    <CommandTemplate text={commandTemplate} />
  ) : (
    command && <Command text={command} />
  );
  if (!shown) return null;
  if (!isFolded) return <div class="advised">{shown}</div>;
  return (
    <details class="advised folded">
      <summary>Command</summary>
      {shown}
    </details>
  );
}
