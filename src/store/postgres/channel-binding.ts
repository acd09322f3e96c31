/**
 * Enforces `channel_binding=require` where `client-config.ts` asks for it. Channel binding
 * (SCRAM-SHA-256-PLUS) ties the login to the TLS connection, which exposes a man in the middle even
 * if the server's certificate is not verified.
 */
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
  // Only versions of `pg` that support channel binding have this property.
  const canBind = "enableChannelBinding" in new pg.Client({ ssl });
  const keepAlive = { keepAlive: true, keepAliveInitialDelayMillis: 10_000 };
  const config = { ssl, sslNegotiation: sslnegotiation, ...keepAlive };
  const connection = new pg.Connection(config);
  // The listeners below run before those of the `pg` client. Destroying the socket there keeps the
  // client from sending the password.
  const refuse = () => {
    connection.stream.destroy();
    connection.emit("error", new Error(NOT_BOUND));
  };
  connection.on("authenticationCleartextPassword", refuse);
  connection.on("authenticationMD5Password", refuse);
  connection.on("authenticationSASL", ({ mechanisms }: { mechanisms: string[] }) => {
    if (!canBind || !mechanisms.includes("SCRAM-SHA-256-PLUS")) refuse();
  });
  // Also refuses a server that accepts the login without finishing the SCRAM exchange. If the final
  // SCRAM message does arrive, `pg` itself verifies the server's proof in it.
  connection.once("readyForQuery", refuse);
  connection.once("authenticationSASLFinal", () => connection.off("readyForQuery", refuse));
  return connection;
}
