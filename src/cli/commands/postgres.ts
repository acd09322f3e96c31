import type { Command } from "commander";
import { InvalidOptionsError } from "../../base/errors.ts";
import { shown } from "../../base/options.ts";
import { DEFAULT_SCHEMA, wrongSchema } from "../../store/postgres/url.ts";
import type { Cli } from "../cli.ts";

const ROLE = /^[\p{L}\p{N}_.@$ -]{1,63}$/u;

const EXAMPLES = `
etask creates its tables when it first connects. If its role may not, let an administrator or a
migration run this SQL, in one transaction. The command connects to nothing.

Examples:
  $ etask postgres sql --role shop | psql --single-transaction -v ON_ERROR_STOP=1 "$ADMIN_URL"
`;

/** Adds `etask postgres`. */
export function addPostgres(program: Command, cli: Cli): void {
  program
    .command("postgres")
    .summary("set up a PostgreSQL store")
    .description("Sets up a PostgreSQL store.")
    .addHelpText("after", EXAMPLES)
    .command("sql")
    .description("Prints the SQL that creates the tables of a PostgreSQL store.")
    .option("--schema <name>", "the schema to create", DEFAULT_SCHEMA)
    .option("--role <name>", "also grant this role the use of it")
    .addHelpText("after", EXAMPLES)
    .action(async ({ schema, role }: { readonly schema: string; readonly role?: string }) => {
      const wrong = wrongSchema(schema);
      if (wrong !== undefined) throw new InvalidOptionsError(`--schema: ${wrong}.`);
      if (role !== undefined && !ROLE.test(role)) {
        throw new InvalidOptionsError(
          `--role must be 1 to 63 letters, digits, spaces and _ . @ $ -; got ${shown(role)}.`,
        );
      }
      const { installSql } = await import("../../store/postgres/install.ts");
      const sql = installSql(schema, role);
      if (cli.output.json) cli.output.record({ sql });
      else cli.output.text(sql);
    });
}
