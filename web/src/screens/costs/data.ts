// What the server knows about today and this month.
import { api, bodyOf } from "../../api";
import { clock } from "../../format";
import { eventsOf, useResource } from "../../live";
import type { SpendingPeriod } from "../../model";

/** Keeps the sums, forecasts and budgets of a workspace, or of all workspaces ("*"), up to date. */
export const useSpending = (workspace: string) =>
  useResource(() => bodyOf(api.GET("/berth/v1/spending", { params: { query: { workspace } } })), [workspace], {
    polls: true,
    changedBy: eventsOf("run.running", "run.succeeded", "run.failed", "run.stopped", "workspace.", "cluster.", "kill_switch."),
  });

/** Says when a day of the budgets ends. The days are those of UTC, so the end may not be the midnight of the browser. */
export const endOfDay = (until: SpendingPeriod["until"] | undefined) => (clock(until) === "00:00" ? "midnight" : clock(until));
