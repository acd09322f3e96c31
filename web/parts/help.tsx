/** What keeps tasks from starting, and the button that helps. */
import type { TaskAnswer } from "../../src/client/index.ts";
import { shortId } from "../ids.ts";
import { withoutFlags } from "../page-wording.ts";
import { secondary } from "../pages/loaded.ts";
import { linkTo, may, past } from "../state.ts";
import { Command, CommandTemplate } from "./basics.tsx";
import { confirmResume, resume } from "./resume.ts";

type Reason = TaskAnswer["why"]["reasons"][number];

/** The text of a reason, or a part of it, with a link to the limit that it names. */
export function ReasonText({
  of,
  text: original = of.text,
}: {
  readonly of: Reason;
  readonly text?: string | undefined;
}) {
  const { limit } = of;
  const text = withoutFlags(original);
  const at = limit ? text.indexOf(limit.name) : -1;
  if (!limit || at === -1) return <>{shortId(text)}</>;
  return (
    <>
      {shortId(text.slice(0, at))}
      <a href={linkTo("limit", limit.name)}>{limit.name}</a>
      {shortId(text.slice(at + limit.name.length))}
    </>
  );
}

/** The button that {@link Help} shows to this user, if any. */
export function buttonOf({ code, limit, remedy, fix }: Reason): "raise" | "resume" | undefined {
  if (past.value !== undefined) return undefined;
  // Only a deadlock and a cost above the budget have that remedy.
  const isTooLow = limit?.more && remedy?.startsWith(`etask limits set ${limit.name} `);
  if (isTooLow && may("configure")) return "raise";
  // A workflow has the limit of its step under another code. An older server sends no `paused`.
  const isPaused = limit?.paused || code === "paused" || code === "limit-paused";
  return (isPaused || fix?.action === "resumeType") && may("pause") ? "resume" : undefined;
}

/** What to read before the next step of a reason. */
export function Caution({ of: { caution } }: { readonly of: Reason }) {
  if (!caution) return null;
  return (
    <span class="reason-caution">
      <strong>Caution:</strong> {shortId(caution).replace(/\.?$/, ".")}
    </span>
  );
}

interface HelpProps {
  readonly of: Reason;
  readonly queue: string;
  /** Whether no other button can take its place, so that it need not ask before it acts. */
  readonly staysInPlace?: boolean;
}

/** A button that does what the remedy says, or else the command to copy, with its caution. */
export function Help(props: HelpProps) {
  if (past.value !== undefined) return null;
  return (
    <>
      <Caution of={props.of} />
      <Remedy {...props} />
    </>
  );
}

function Remedy({ of, queue, staysInPlace = false }: HelpProps) {
  const { remedy, command, limit, fix } = of;
  const button = buttonOf(of);
  const later = secondary.value;
  if (button === "raise" && typeof later === "object") {
    return (
      <button type="button" class="strong" onClick={() => later.raiseLimit(of)}>
        Raise it
      </button>
    );
  }
  if (button === "resume") {
    const other = limit ? { limit: limit.name, key: limit.key } : { queue };
    const paused = fix?.action === "resumeType" ? { name: fix.name } : other;
    const click = staysInPlace ? resume : confirmResume;
    return (
      <button type="button" class="strong" onClick={() => click(paused)}>
        Resume
      </button>
    );
  }
  return (
    <>
      {command && <Command text={command} />}
      {remedy && remedy !== command && <CommandTemplate text={remedy} />}
    </>
  );
}
