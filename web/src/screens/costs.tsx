// The Costs screen: what was spent in a day, month or year and by whom, along with the limits and prices.
import { useSignal } from "@preact/signals";
import { Action, Segments } from "../components/controls";
import { Problem } from "../components/placeholders";
import { Head } from "../components/sections";
import { now } from "../live";
import { me, openWorkspaces } from "../me";
import { query, setQuery } from "../router";
import { Budgets } from "./costs/budgets";
import { Chart } from "./costs/chart";
import { chosenDimension, useCosts } from "./costs/costs";
import { endOfSpending, useSpending } from "./costs/data";
import { headline } from "./costs/headline";
import { downloadLedger } from "./costs/ledger";
import { dayOf, nameOf, type Period, periodAt, type Unit } from "./costs/period";
import { Prices } from "./costs/prices";
import { ActiveRuns } from "./costs/running";
import { CostTable } from "./costs/table";
import { chosenWorkspace, NoWorkspace, WorkspaceChoice } from "./workspaces";

export function Costs() {
  if (!me.value) return null;
  return openWorkspaces().length ? <Content /> : <NoWorkspace title="Costs" />;
}

const units: Unit[] = ["day", "month", "year"];

function Content() {
  const scope = chosenWorkspace()?.slug ?? "*"; // "*" means all workspaces
  const spending = useSpending(scope);

  // The server's clock decides which day it is. The URL can select an earlier period, but not a future one.
  const present = Date.parse(spending.value.value?.at ?? "") || now.value;
  const unit = units.find((name) => name === query("period")) ?? "month";
  const requestedTime = Date.parse(query("at")) || present;
  const period = periodAt(unit, Math.min(requestedTime, present));

  // Only the current period has a spending rate. Only the current day and month have an outlook, which is the
  // server's forecast together with the budget.
  const ongoing = present < period.until;
  const rate = ongoing ? (spending.value.value?.rate_micro_usd_per_hour ?? 0) : 0;
  const outlook = ongoing && unit !== "year" ? spending.value.value?.[unit] : undefined;

  // The chart's forecast levels off when the budget runs out, or else when a spending limit stops all runs.
  const chartOutlook = outlook && { ...outlook, used_up_at: outlook.used_up_at ?? endOfSpending(spending.value.value) };

  const by = chosenDimension(scope);
  const costs = useCosts(scope, period, by, present);
  const pointed = useSignal<string | undefined>(undefined); // the ID of the table row under the pointer
  const failed = [...costs.sources, spending].find(({ error }) => error.value);

  return (
    <div class="costs">
      <Head {...headline({ period, present, outlook, groups: costs.groups, hasFailed: !!failed })}>
        <WorkspaceChoice workspace={chosenWorkspace()} hasAll />
        <PeriodChoice period={period} present={present} />
        <Action run={() => downloadLedger(scope, period)}>
          <span>
            <span class="hide">Download </span>CSV
          </span>
        </Action>
      </Head>
      {failed && <Problem of={failed} />}
      <Chart
        key={`${scope} ${unit} ${period.from}`}
        period={period}
        present={present}
        groups={costs.groups}
        outlook={chartOutlook}
        rate={rate}
        pointed={pointed.value}
      />
      <div class="two">
        <CostTable
          scope={scope}
          period={period}
          present={present}
          by={by}
          groups={costs.groups}
          hasFailed={!!failed}
          onPoint={(id) => (pointed.value = id)}
        />
        <div class="costs-side">
          <ActiveRuns scope={scope} />
          <Budgets spending={spending} />
          <Prices />
        </div>
      </div>
    </div>
  );
}

/** Controls for choosing the length of the period, and for stepping to the previous or next one. */
function PeriodChoice({ period, present }: { period: Period; present: number }) {
  const goTo = (time: number) => {
    const ongoing = periodAt(period.unit, time).until > present;
    setQuery({ at: ongoing ? "" : dayOf(time) });
  };

  const labelOf = (unit: Unit) => {
    if (unit === period.unit) return nameOf(period, present);
    if (unit === "day") return "Today";
    if (unit === "month") return nameOf(periodAt("month", present), present);
    return "Year";
  };
  const options = units.map((unit) => [unit, labelOf(unit)] as const);

  return (
    <span class="costs-periods">
      <button
        type="button"
        class="icon"
        aria-label={`Previous ${period.unit}`}
        title={`Previous ${period.unit}`}
        onClick={() => goTo(period.from - 1)}
      >
        ‹
      </button>
      <Segments
        label="Period"
        options={options}
        value={period.unit}
        onChange={(unit) => setQuery({ period: unit === "month" ? "" : unit, at: "" })}
      />
      <button
        type="button"
        class="icon"
        aria-label={`Next ${period.unit}`}
        title={`Next ${period.unit}`}
        disabled={present < period.until}
        onClick={() => goTo(period.until)}
      >
        ›
      </button>
    </span>
  );
}
