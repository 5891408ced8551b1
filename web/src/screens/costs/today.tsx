// Today's costs on the home screen.
import { LiveAmount } from "../../components/amount";
import { Skeleton } from "../../components/placeholders";
import { clock, roughMoney } from "../../format";
import { href } from "../../router";
import { limitText } from "./amount";
import { BudgetBar } from "./budget-bar";
import { endOfDay, useSpending } from "./data";

/** What today has cost in all workspaces of the user, with the forecast and the limit. */
export function CostToday() {
  const { value, error } = useSpending("*");
  const spending = value.value;
  const day = spending?.day;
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
        {day?.used_up_at && <span class="warn">runs out around {clock(day.used_up_at)}</span>}
        {day && !day.used_up_at && (
          <span>
            {day.forecast_micro_usd ? `about ${roughMoney(day.forecast_micro_usd)} by ${endOfDay(day.until)}` : "no current spend"}
          </span>
        )}
        {day && <span>{hasLimit ? `${limitText(day.limit_micro_usd!)} budget` : "no budget"}</span>}
      </small>
    </a>
  );
}
