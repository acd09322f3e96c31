import type { Command } from "commander";
import { alertRules } from "../../metrics/alerts.ts";
import { grafanaDashboard } from "../../metrics/grafana.ts";
import type { Cli } from "../cli.ts";

const EXAMPLES = `
Workers and Beats serve metrics to Prometheus with --http HOST:PORT.

Examples:
  $ etask metrics alerts > etask.rules.yml      # for rule_files in prometheus.yml
  $ etask metrics grafana > etask.json          # import this into Grafana
`;

/** Adds `etask metrics` with its subcommands. */
export function addMetrics(program: Command, { output }: Cli): void {
  const metrics = program
    .command("metrics")
    .summary("print Prometheus alerts or a Grafana dashboard")
    .description("Prints monitoring configuration for Prometheus and Grafana.")
    .addHelpText("after", EXAMPLES);
  metrics
    .command("alerts")
    .description("Prints Prometheus alert rules, each with a first troubleshooting step.")
    .option(
      "--match <labels>",
      "label matchers that select an installation, such as 'namespace=\"shop\"'",
    )
    .addHelpText("after", "\nExample:\n  $ etask metrics alerts > etask.rules.yml\n")
    .action(({ match }: { readonly match?: string }) => output.text(alertRules(match)));
  metrics
    .command("grafana")
    .description("Prints a dashboard to import into Grafana.")
    .addHelpText("after", "\nExample:\n  $ etask metrics grafana > etask.json\n")
    .action(() => output.text(`${JSON.stringify(grafanaDashboard(), null, 2)}\n`));
}
