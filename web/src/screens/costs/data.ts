// Spending, forecasts and budgets for today and this month.
import { api, bodyOf } from "../../api";
import { clock } from "../../format";
import { eventsOf, useResource } from "../../live";
import type { Spending, SpendingPeriod } from "../../model";
import { isMe } from "../../people";

/** Keeps the totals, forecasts and budgets of a workspace, or of all workspaces ("*"), up to date. */
export const useSpending = (workspace: string) =>
  useResource(() => bodyOf(api.GET("/berth/v1/spending", { params: { query: { workspace } } })), [workspace], {
    polls: true,
    changedBy: eventsOf(
      "run.running",
      "run.succeeded",
      "run.failed",
      "run.stopped",
      "workspace.",
      "cluster.",
      "kill_switch.",
    ),
  });

/** Returns the budget that is expected to run out first, among those that apply to the signed-in user. */
export function firstToRunOut(spending: Spending | undefined) {
  const runningOut = spending?.budgets?.filter(({ used_up_at, user }) => used_up_at && (!user || isMe(user)));
  return runningOut?.toSorted((a, b) => Date.parse(a.used_up_at!) - Date.parse(b.used_up_at!))[0];
}

/** Returns when a spending limit will stop all current spending, or undefined if none will. */
export function endOfSpending(spending: Spending | undefined) {
  // A limit covers all current spending if it's being used up at the overall rate.
  const totalRate = spending?.rate_micro_usd_per_hour;
  const limit = spending?.budgets?.find(
    ({ budget, rate_micro_usd_per_hour: rate }) => budget === "spending_limit" && rate === totalRate,
  );
  return limit?.used_up_at;
}

/** Formats the time at which a billing day ends. Billing days are in UTC, so this may not be local midnight. */
export function endOfDay(until: SpendingPeriod["until"] | undefined): string {
  const time = clock(until);
  return time === "00:00" ? "midnight" : time;
}
