// Exports the ledger (the record of all charges) as a CSV file, with one row per run and day.
import { api, bodyOf, linesOf } from "../../api";
import { columns, csvLines } from "./csv";
import { dayOf, type Period } from "./period";

/** How long to wait for the browser to save the file before releasing the file's memory. */
const saveTimeoutMs = 60_000;

/** Downloads the ledger of a workspace, or of all workspaces ("*"). */
export async function downloadLedger(workspace: string, period: Period) {
  const since = dayOf(period.from);
  const until = dayOf(period.until - 1);
  const query = { workspace, since, until };
  const body = await bodyOf(api.GET("/berth/v1/ledger", { params: { query }, parseAs: "stream" }));

  const parts = [`${columns.join(",")}\n`];
  for await (const lines of linesOf(body)) {
    parts.push(csvLines(lines));
  }

  // Save the file by clicking a temporary link to it.
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob(parts, { type: "text/csv" }));
  link.download = `berth-costs-${since}-${until}.csv`;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), saveTimeoutMs);
}
