// The sentences with which the screen about money begins.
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
  present: number;
  /** The forecast; only the present day and the present month have one. */
  outlook?: SpendingPeriod;
  /** Undefined until the costs are read. */
  groups?: Group[];
  hasFailed: boolean;
}

export function headline({ period, present, outlook, groups, hasFailed }: Facts) {
  const name = nameOf(period, present);
  const isPresent = present < period.until;
  if (!groups || (isPresent && period.unit !== "year" && !outlook && !hasFailed)) {
    return hasFailed ? { title: "Costs" } : { title: <span class="soft">{name}</span>, sentence: <Skeleton width={420} /> };
  }
  const cost = sumOf(groups, (group) => group.cost);
  const idleCost = sumOf(groups, (group) => group.idleCost);
  const idle = idleCost > 0 && (
    <>
      Idle GPUs {isPresent ? "have cost" : "cost"} <b>{money(idleCost)}</b>
      {isPresent && " so far"}.
    </>
  );
  if (outlook?.forecast_micro_usd) {
    const sentence = (
      <>
        <Comparison outlook={outlook} isDay={period.unit === "day"} /> {idle}
      </>
    );
    return { title: `${name}: on track for about ${roughMoney(outlook.forecast_micro_usd)}`, sentence };
  }
  const amount = cost ? money(cost) : "no spend";
  const rest = cost ? "No spend on idle GPUs." : groups.length ? "All runs were free." : "No billable runs.";
  return { title: isPresent ? `${name}: ${amount} so far` : `${name}: ${amount}`, sentence: idle || rest };
}

/** Compares the forecast with the budget. */
function Comparison({ outlook, isDay }: { outlook: SpendingPeriod; isDay: boolean }) {
  const { limit_micro_usd: limit, used_up_at: usedUpAt, spent_micro_usd: spent, forecast_micro_usd: forecast } = outlook;
  if (typeof limit !== "number")
    return <>{isDay ? `No daily budget set. The billing day ends at ${endOfDay(outlook.until)}.` : "No monthly budget set."}</>;
  const budget = `${limitText(limit)} budget`;
  if (spent >= limit) return <b class="warn">The {budget} is exhausted. Billable runs can't start.</b>;
  const rest = limit - (forecast < 10e6 ? forecast : Number(forecast.toPrecision(3))); // fits the rounded amount of the title
  if (!usedUpAt && rest <= 0) return <>That's the entire {budget}.</>;
  if (!usedUpAt) {
    return (
      <>
        That's <b>{limitText(rest)} under</b> the {budget}.
      </>
    );
  }
  return (
    <>
      The {budget} runs out around <b class="warn">{when(usedUpAt)}</b>, and runs will be stopped.
    </>
  );
}
