// Today's costs on the home screen.
import { LiveAmount } from "../../components/amount";
import { Skeleton } from "../../components/placeholders";
import { roughMoney, when } from "../../format";
import type { SpendingPeriod } from "../../model";
import { href } from "../../router";
import { limitText } from "./amount";
import { BudgetBar } from "./budget-bar";
import { endOfDay, firstToRunOut, useSpending } from "./data";

/** Shows today's spending across all of the user's workspaces, with the forecast and the budget. */
export function CostToday() {
  const { value, error } = useSpending("*");
  const spending = value.value;
  const day = spending?.day;
  const usedUpAt = firstToRunOut(spending)?.used_up_at;
  const hasLimit = typeof day?.limit_micro_usd === "number";

  const total = () => {
    if (!spending) return error.value ? "–" : <Skeleton width={96} />;
    return (
      <LiveAmount micro={spending.day.spent_micro_usd} perHour={spending.rate_micro_usd_per_hour} at={spending.at} />
    );
  };

  return (
    <a class="tally fades" href={href("costs?period=day")}>
      <span class="sum">
        <strong>{total()}</strong> <span class="soft">today, all users</span>
      </span>
      <BudgetBar
        spent={day?.spent_micro_usd ?? 0}
        forecast={day?.forecast_micro_usd ?? 0}
        limit={day?.limit_micro_usd}
      />
      <small class="ends soft">
        {!day && <span>{error.value ? "Couldn't load costs" : <Skeleton width={140} />}</span>}
        {usedUpAt && <span class="warn">budget runs out around {when(usedUpAt)}</span>}
        {day && !usedUpAt && <span>{forecastText(day)}</span>}
        {day && (hasLimit || !usedUpAt) && <span>{budgetText(day)}</span>}
      </small>
    </a>
  );
}

function forecastText({ forecast_micro_usd: forecast, until }: SpendingPeriod): string {
  return forecast ? `about ${roughMoney(forecast)} by ${endOfDay(until)}` : "no current spend";
}

function budgetText({ limit_micro_usd: limit }: SpendingPeriod): string {
  return typeof limit === "number" ? `${limitText(limit)} budget` : "no daily budget";
}
