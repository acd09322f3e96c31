import { describeConformance } from "../../support/describe-conformance.ts";
import { openInlineHarness, openReopeningHarness } from "../../support/embedded-harness.ts";
import { extent } from "../../support/extent.ts";

describeConformance([
  { name: "embedded, inline", open: openInlineHarness },
  ...extent([], [{ name: "embedded, reopened", open: openReopeningHarness }]),
]);
