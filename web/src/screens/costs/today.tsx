// Today's costs on the home screen.
import { LiveAmount } from "../../components/amount";
import { Skeleton } from "../../components/placeholders";
import { roughMoney, when } from "../../format";
import { href } from "../../router";
import { limitText } from "./amount";
import { BudgetBar } from "./budget-bar";
import { endOfDay, firstToRunOut, useSpending } from "./data";

/** What today has cost in all workspaces of the user, with the forecast and the limit. */
export function CostToday() {
  const { value, error } = useSpending("*");
  const spending = value.value;
  const day = spending?.day;
  const usedUpAt = firstToRunOut(spending)?.used_up_at;
  const hasLimit = typeof day?.limit_micro_usd === "number";
  return (
    <a class="tally fades" href={href("costs?period=day")}>
      <span class="sum">
        <strong>
          {spending ? (
            <LiveAmount micro={spending.day.spent_micro_usd} perHour={spending.rate_micro_usd_per_hour} at={spending.at} />
          ) : error.value ? (
            "–"
          ) : (
            <Skeleton width={96} />
          )}
        </strong>{" "}
        <span class="soft">today</span>
      </span>
      <BudgetBar spent={day?.spent_micro_usd ?? 0} forecast={day?.forecast_micro_usd ?? 0} limit={day?.limit_micro_usd} />
      <small class="ends soft">
        {!day && <span>{error.value ? "Couldn't load costs" : <Skeleton width={140} />}</span>}
        {usedUpAt && <span class="warn">budget runs out around {when(usedUpAt)}</span>}
        {day && !usedUpAt && (
          <span>
            {day.forecast_micro_usd ? `about ${roughMoney(day.forecast_micro_usd)} by ${endOfDay(day.until)}` : "no current spend"}
          </span>
        )}
        {day && (hasLimit || !usedUpAt) && <span>{hasLimit ? `${limitText(day.limit_micro_usd!)} budget` : "no daily budget"}</span>}
      </small>
    </a>
  );
}
