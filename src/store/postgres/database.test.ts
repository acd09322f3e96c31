import { expect, test } from "vitest";
import { Database } from "./database.ts";

test("an answer of a new server is not admitted by a proof that began before it", async () => {
  const [asked, answer] = [Promise.withResolvers<void>(), Promise.withResolvers<string[]>()];
  // A proof selects the server, its newest revision, and its newest one up to ours.
  const proofs = [answer.promise, ["new", "5", "5"]];
  const row = async ({ text }: { text: string }) => {
    if (!text.includes("readable(null)")) return [null];
    asked.resolve();
    return proofs.shift();
  };
  const statements = { row, renewConnections() {} };
  const database = new Database(statements as never, { schema: "etask" } as never, {} as never);
  Object.assign(database, { server: "old", highestRevision: 10 });
  const { ended } = database.epochs.current;

  void database.noteOrProve(9, 10);
  await asked.promise;
  const admitted = database.noteOrProve(5, 10);
  answer.resolve(["old", "10", "10"]);
  await admitted;
  expect([ended.aborted, database.server]).toEqual([true, "new"]);
});
