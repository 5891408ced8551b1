// What the server knows about today and this month.
import { api, bodyOf } from "../../api";
import { clock } from "../../format";
import { eventsOf, useResource } from "../../live";
import type { Spending, SpendingPeriod } from "../../model";
import { isMe } from "../../people";

/** Keeps the sums, forecasts and budgets of a workspace, or of all workspaces ("*"), up to date. */
export const useSpending = (workspace: string) =>
  useResource(() => bodyOf(api.GET("/berth/v1/spending", { params: { query: { workspace } } })), [workspace], {
    polls: true,
    changedBy: eventsOf("run.running", "run.succeeded", "run.failed", "run.stopped", "workspace.", "cluster.", "kill_switch."),
  });

/** Returns the budget that will be the first to stop the user's runs, if any will. */
export const firstToRunOut = (spending: Spending | undefined) =>
  spending?.budgets
    ?.filter(({ used_up_at, user }) => used_up_at && (!user || isMe(user)))
    .toSorted((a, b) => Date.parse(a.used_up_at!) - Date.parse(b.used_up_at!))[0];

/** Returns when a spending limit ends all current spending, if one does. */
export const endOfSpending = (spending: Spending | undefined) =>
  spending?.budgets?.find((limit) => limit.budget === "spending_limit" && limit.rate_micro_usd_per_hour === spending.rate_micro_usd_per_hour)?.used_up_at;

/** Says when a day of the budgets ends. The days are those of UTC, so the end may not be the midnight of the browser. */
export const endOfDay = (until: SpendingPeriod["until"] | undefined) => (clock(until) === "00:00" ? "midnight" : clock(until));
