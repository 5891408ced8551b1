// Entries of the ledger as lines of a CSV file.
import type { LedgerEntry } from "../../model";

/** An entry with the times of the member "unused" beside the others. */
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
 * Returns a value as a cell of a CSV file. A spreadsheet would run a text such as =HYPERLINK(…) as a
 * formula, so an apostrophe makes the cell a text.
 */
export function csvCell(value: unknown): string {
  if (typeof value !== "string") return String(value ?? "");
  const text = /^[=+\-@\t\r]/.test(value) ? `'${value}` : value;
  return /[",\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}

/** Returns entries of the ledger, given as JSON, as lines of a CSV file. */
export const csvLines = (entries: string[]) =>
  entries
    .map((json) => {
      const entry: LedgerEntry = JSON.parse(json);
      const row: Row = { ...entry, idle_ms: entry.unused?.idle_ms ?? 0, broken_ms: entry.unused?.broken_ms ?? 0 };
      return `${columns.map((name) => csvCell(row[name])).join(",")}\n`;
    })
    .join("");
