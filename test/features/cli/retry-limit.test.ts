import { expect, test } from "vitest";
import { jsonLines, makePlace } from "./command.ts";

test("tasks retry --limit: the other matches stay as they are", async () => {
  await using place = await makePlace();
  for (const id of ["a", "b", "c"]) await place.etask("enqueue", "mail", "--id", id);
  await place.etask("tasks", "cancel", "--all");
  const retry = await place.etask("tasks", "retry", "--state", "cancelled", "--limit", "2");
  expect(retry).toMatchObject({ code: 0, stdout: "a\nb" });
  const left = await place.etask("tasks", "list", "--state", "cancelled", "--json");
  expect(jsonLines(left.stdout)).toMatchObject([{ id: "c" }]);
});
