import type * as Pg from "pg";
import { library } from "../../base/package-folder.ts";

/** The message of the error that ends a login without channel binding. */
export const NOT_BOUND = "the login did not use channel binding";

/**
 * A `connection` for a `pg` client that logs in with channel binding or not at all. `pg` itself
 * only prefers it, and would give the password to any server that asks in another way.
 */
export function boundConnection({ ssl, sslnegotiation }: Pg.ClientConfig): Pg.Connection {
  const pg = library("pg") as typeof Pg;
  const canBind = "enableChannelBinding" in new pg.Client({ ssl });
  const keepAlive = { keepAlive: true, keepAliveInitialDelayMillis: 10_000 };
  const config = { ssl, sslNegotiation: sslnegotiation, ...keepAlive };
  const connection = new pg.Connection(config);
  // These listeners run before those of the client, which then can send nothing.
  const refuse = () => {
    connection.stream.destroy();
    connection.emit("error", new Error(NOT_BOUND));
  };
  connection.on("authenticationCleartextPassword", refuse);
  connection.on("authenticationMD5Password", refuse);
  connection.on("authenticationSASL", ({ mechanisms }: { mechanisms: string[] }) => {
    if (!canBind || !mechanisms.includes("SCRAM-SHA-256-PLUS")) refuse();
  });
  // The client checks the server's proof in the final message, if there is one.
  connection.once("readyForQuery", refuse);
  connection.once("authenticationSASLFinal", () => connection.off("readyForQuery", refuse));
  return connection;
}
