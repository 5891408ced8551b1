// The ledger as a file for spreadsheets: one row for each run and day.
import { api, bodyOf, linesOf } from "../../api";
import { columns, csvLines } from "./csv";
import { dayOf, type Period } from "./period";

/** Downloads the ledger of a workspace, or of all workspaces ("*"). */
export async function downloadLedger(workspace: string, period: Period) {
  const [since, until] = [dayOf(period.from), dayOf(period.until - 1)];
  const body = await bodyOf(api.GET("/berth/v1/ledger", { params: { query: { workspace, since, until } }, parseAs: "stream" }));
  const parts = [`${columns.join(",")}\n`];
  for await (const lines of linesOf(body)) parts.push(csvLines(lines));
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob(parts, { type: "text/csv" }));
  link.download = `berth-costs-${since}-${until}.csv`;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}
