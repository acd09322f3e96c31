import type { Command } from "commander";
import { InvalidOptionsError } from "../../base/errors.ts";
import { shown } from "../../base/values/options.ts";
import { schemaOf, wrongSchema } from "../../store/postgres/url.ts";
import { parseStoreUrl } from "../../store/store-url.ts";
import { type Cli, type GlobalOptions, storeChoiceOf, storeUrlOf } from "../cli.ts";

const ROLE = /^[\p{L}\p{N}_.@$ -]{1,63}$/u;

const EXAMPLES = `
etask creates or upgrades its schema when it connects. If its role may not, let an administrator or
a migration run this SQL. It is safe to repeat, also beside running workers. The command connects
to nothing.

Examples:
  $ etask postgres sql --role shop | psql --single-transaction -v ON_ERROR_STOP=1 "$ADMIN_URL"
`;

interface SqlOptions extends GlobalOptions {
  readonly schema?: string;
  readonly role?: string;
}

/** Adds `etask postgres`. */
export function addPostgres(program: Command, cli: Cli): void {
  program
    .command("postgres")
    .summary("set up a PostgreSQL store")
    .description("Sets up a PostgreSQL store.")
    .addHelpText("after", EXAMPLES)
    .command("sql")
    .description("Prints the SQL that creates or upgrades a PostgreSQL store.")
    .option("--schema <name>", "the schema (default: that of the store's URL, or etask)")
    .option("--role <name>", "also grant this role the use of it")
    .addHelpText("after", EXAMPLES)
    .action(async (_options, command: Command) => {
      const options = command.optsWithGlobals<SqlOptions>();
      const { role } = options;
      const schema = schemaOf(options.schema ?? (await schemaOfStore(cli, options)));
      const wrong = wrongSchema(schema);
      if (wrong !== undefined) throw new InvalidOptionsError(`--schema: ${wrong}.`);
      if (role !== undefined && !ROLE.test(role)) {
        throw new InvalidOptionsError(
          `--role must be 1 to 63 letters, digits, spaces and _ . @ $ -; got ${shown(role)}.`,
        );
      }
      const { installSql } = await import("../../store/postgres/sql/install.ts");
      const sql = installSql(schema, role);
      if (cli.output.json) cli.output.record({ sql });
      else cli.output.text(sql);
    });
}

async function schemaOfStore(cli: Cli, options: GlobalOptions): Promise<string | undefined> {
  const location = parseStoreUrl(storeUrlOf(cli, await storeChoiceOf(cli, options)));
  return location.driver === "postgres" ? location.schema : undefined;
}
