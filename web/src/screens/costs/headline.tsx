// The title and opening sentence of the Costs screen.
import { Skeleton } from "../../components/placeholders";
import { money, roughMoney, when } from "../../format";
import { sumOf } from "../../lists";
import type { SpendingPeriod } from "../../model";
import { limitText } from "./amount";
import { endOfDay } from "./data";
import { nameOf, type Period } from "./period";
import type { Group } from "./sums";

interface Facts {
  period: Period;
  /** The current time, in milliseconds since the epoch. */
  present: number;
  /** The forecast. Only the current day and the current month have one. */
  outlook?: SpendingPeriod;
  /** The costs by person, project, workspace or GPU type, or undefined until they have loaded. */
  groups?: Group[];
  /** Whether a request for this data failed. */
  hasFailed: boolean;
}

/** Returns the title and sentence for the screen's Head. They give the forecast, if any, or else the total. */
export function headline({ period, present, outlook, groups, hasFailed }: Facts) {
  const name = nameOf(period, present);
  const ongoing = present < period.until;

  // Wait for the costs, and for the forecast too if the period has one. After a failure, the costs alone will do.
  const expectsForecast = ongoing && period.unit !== "year";
  const loading = { title: <span class="soft">{name}</span>, sentence: <Skeleton width={420} /> };
  if (!groups) return hasFailed ? { title: "Costs" } : loading;
  if (expectsForecast && !outlook && !hasFailed) return loading;

  const cost = sumOf(groups, (group) => group.cost);
  const idleCost = sumOf(groups, (group) => group.idleCost);
  const idle = idleCost > 0 && (
    <>
      Idle GPUs {ongoing ? "have cost" : "cost"} <b>{money(idleCost)}</b>
      {ongoing && " so far"}.
    </>
  );

  if (outlook?.forecast_micro_usd) {
    const sentence = (
      <>
        <Comparison outlook={outlook} isDay={period.unit === "day"} /> {idle}
      </>
    );
    return { title: `${name}, all users: on track for about ${roughMoney(outlook.forecast_micro_usd)}`, sentence };
  }

  const amount = cost ? money(cost) : "no spend";
  const title = ongoing ? `${name}, all users: ${amount} so far` : `${name}, all users: ${amount}`;

  if (idle) return { title, sentence: idle };
  if (cost) return { title, sentence: "No spend on idle GPUs." };
  return { title, sentence: groups.length ? "All runs were free." : "No billable runs." };
}

/** Compares the forecast with the budget. */
function Comparison({ outlook, isDay }: { outlook: SpendingPeriod; isDay: boolean }) {
  const { limit_micro_usd: limit, used_up_at: usedUpAt, forecast_micro_usd: forecast } = outlook;
  if (typeof limit !== "number") {
    if (!isDay) return <>No monthly budget set.</>;
    return <>No daily budget set. The billing day ends at {endOfDay(outlook.until)}.</>;
  }

  const budget = `${limitText(limit)} budget`;
  const exhausted = outlook.spent_micro_usd >= limit;
  if (exhausted) return <b class="warn">The {budget} is exhausted. Billable runs can't start.</b>;

  if (usedUpAt) {
    return (
      <>
        The {budget} runs out around <b class="warn">{when(usedUpAt)}</b>, and runs will be stopped.
      </>
    );
  }

  // Round the forecast as roughMoney does in the title, so that the two amounts add up to the budget.
  const roundedForecast = forecast < 10e6 ? forecast : Number(forecast.toPrecision(3));
  const remaining = limit - roundedForecast;
  if (remaining <= 0) return <>That's the entire {budget}.</>;

  return (
    <>
      That's <b>{limitText(remaining)} under</b> the {budget}.
    </>
  );
}
