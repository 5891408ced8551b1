// Converts ledger entries to CSV. An entry records what one run was charged on one day.
import type { LedgerEntry } from "../../model";

/** A ledger entry with the durations from its "unused" field copied to the top level. */
type Row = LedgerEntry & { idle_ms?: number; broken_ms?: number };

/** The columns of "berth admin ledger export -o csv". */
export const columns = [
  "run",
  "instance",
  "workspace",
  "user",
  "project",
  "kind",
  "gpu_type",
  "day",
  "generation",
  "rate_micro_usd_per_hour",
  "amount_micro_usd",
  "charged_ms",
  "charged_through_ms",
  "final",
  "model",
  "prompt_tokens",
  "completion_tokens",
  "idle_ms",
  "broken_ms",
  "broken_reason",
] as const satisfies (keyof Row)[];

/**
 * Formats a value as a CSV cell. A spreadsheet would run a string such as =HYPERLINK(…) as a formula, so such strings
 * are prefixed with an apostrophe, which marks the cell as text.
 */
export function csvCell(value: unknown): string {
  if (typeof value !== "string") return String(value ?? "");

  const looksLikeFormula = /^[=+\-@\t\r]/.test(value);
  const text = looksLikeFormula ? `'${value}` : value;

  const needsQuotes = /[",\r\n]/.test(text);
  return needsQuotes ? `"${text.replaceAll('"', '""')}"` : text;
}

function csvLine(json: string): string {
  const entry: LedgerEntry = JSON.parse(json);
  const row: Row = { ...entry, idle_ms: entry.unused?.idle_ms ?? 0, broken_ms: entry.unused?.broken_ms ?? 0 };
  const cells = columns.map((name) => csvCell(row[name]));
  return `${cells.join(",")}\n`;
}

/** Converts JSON-encoded ledger entries to CSV lines. */
export const csvLines = (entries: string[]) => entries.map(csvLine).join("");
