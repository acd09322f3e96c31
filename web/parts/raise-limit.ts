import type { TaskAnswer } from "../../src/client/index.ts";
import { actOrSay } from "../acting-in-forms.ts";
import { shortId } from "../ids.ts";
import { confirmWith } from "./confirm.tsx";
import type { FieldType } from "./field-types.ts";
import { COUNT, RATE } from "./quantity-types.ts";

type Reason = TaskAnswer["why"]["reasons"][number];

/** Asks for a higher number for the limit that a reason names, and sets it. */
export async function raiseLimit({ text, limit }: Reason): Promise<void> {
  const { name = "", key, more = {} } = limit ?? {};
  const [[kind = "", number = ""] = []] = Object.entries(more);
  const isRate = kind === "starts";
  const type: FieldType = isRate ? RATE : COUNT;
  const label = isRate ? "Rate, such as 100/min" : "Number";
  await confirmWith({
    title: `Raise ${name}${key === undefined ? "" : ` for ${key}`}`,
    text: `${shortId(text)}.`,
    yes: "Raise it",
    fields: [{ name: "number", label, type, value: type.read(number) }],
    save: (given) => {
      const value = isRate ? type.write(given.number) : Number(given.number);
      return actOrSay(
        { action: "setLimit", limit: name, key, number: { [kind]: value } },
        "updated",
      );
    },
  });
}
