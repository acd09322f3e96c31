/** What producers and workers share: the tasks without their handlers. */
import { declareTask } from "etask";
import { z } from "zod";

export const countWords = declareTask({
  name: "text.count-words",
  input: z.object({ text: z.string().max(10_000) }),
  output: z.object({ words: z.number() }),
});
