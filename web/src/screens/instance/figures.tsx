// The four figures of an instance: its cost, its price, its end, and what is left of the budget.
import type { ComponentChildren } from "preact";
import { LiveAmount } from "../../components/amount";
import { isSleeping } from "../../components/status";
import { rateOf, useWorkspaceUsages } from "../../data";
import { cents, count, money, span, when } from "../../format";
import { latestRuns } from "../../gangs";
import { sumOf } from "../../lists";
import { now } from "../../live";
import { findWorkspace } from "../../me";
import type { BudgetUsage, Instance } from "../../model";
import { isMe } from "../../people";
import { type Details, isLive } from "./details";
import type { End } from "./end";

const Figure = ({ title, unit, children }: { title: string; unit?: string | false; children: ComponentChildren }) => (
  <div>
    <small>{title}</small>
    <strong>
      {children} {unit && <span class="unit">{unit}</span>}
    </strong>
  </div>
);

export function Figures({ instance, details }: { instance: Instance; details: Details }) {
  const run = instance.latest_run;
  const rate = run?.node ? sumOf(latestRuns(instance), (one) => one.rate_micro_usd_per_hour) : undefined;
  return (
    <div class="figures fades">
      <Figure title="Cost so far" unit={instance.attempts > 1 && `across ${count(instance.attempts, "run")}`}>
        <LiveAmount key={instance.id} micro={instance.cost_micro_usd} perHour={instance.cost_rate_micro_usd_per_hour} />
      </Figure>
      {rate !== undefined && (
        <Figure title={run?.ended_at ? "Last price" : "Price"} unit={rate > 0 && "per hour"}>
          {rate ? money(rate) : "Free"}
        </Figure>
      )}
      {details.queue?.position && (
        <Figure title="Queue position" unit={`since ${when(details.queue.since)}`}>
          #{details.queue.position}
        </Figure>
      )}
      <NextMoment instance={instance} details={details} />
      <Budget instance={instance} />
    </div>
  );
}

const conditions: Record<End["cause"], string> = {
  idle: "if still idle",
  "time limit": "at the time limit",
  deletion: "when it expires",
  budget: "when the budget runs out",
  start: "if it hasn't started",
  "other work": "to free up its GPUs",
  drain: "for maintenance",
  "GPU memory": "if still over its GPU memory limit",
  "lost node": "if the node is still unreachable",
};

const distance = (at: number) => (at - now.value < 1000 ? "any moment now" : `in ${span(at - now.value)}`);

/** The start of a waiting run, the end of an active run, or the past end. */
function NextMoment({ instance, details: { queue, end } }: { instance: Instance; details: Details }) {
  const { phase, started_at, ended_at } = instance.latest_run ?? {};
  if (phase === "pending") {
    const start = queue?.starts_at && Math.max(now.value, Date.parse(queue.starts_at));
    return (
      <Figure title={start ? "Estimated start" : "Starts"} unit={!!start && distance(start)}>
        {start ? when(start) : "Unknown"}
      </Figure>
    );
  }
  if (ended_at) {
    return (
      <Figure title={isSleeping(instance) ? "Asleep since" : "Ended"} unit={started_at && `after ${span(Date.parse(ended_at) - Date.parse(started_at))}`}>
        {when(ended_at)}
      </Figure>
    );
  }
  if (!isLive(instance)) return null;
  return (
    <Figure
      title={end?.isForecast ? "Estimated end" : "Ends"}
      unit={
        end
          ? `${distance(end.at)}, ${conditions[end.cause]}`
          : instance.kind === "job"
            ? "runs until the command exits"
            : `runs until ${instance.service && instance.idle_timeout_seconds ? "idle" : "stopped"}`
      }
    >
      {end ? when(end.at) : "Not set"}
    </Figure>
  );
}

function titleOf({ budget, user = "" }: BudgetUsage): string {
  const period = budget.endsWith("daily") ? " today" : budget.endsWith("monthly") ? " this month" : "";
  if (user) return `${isMe(user) ? "Your" : `${user}'s`} budget${period}`;
  return `${budget.startsWith("cluster") ? "Cluster" : "Workspace"} budget${period}`;
}

/** The budget with the least money left, or else what the owner has spent today. */
function Budget({ instance: { workspace, owner } }: { instance: Instance }) {
  const found = findWorkspace(workspace);
  const usage = useWorkspaceUsages(found ? [found] : []).value.value?.[0];
  if (!usage) return null;
  const own = usage.budgets?.filter(({ user }) => !user || user === owner) ?? [];
  const left = (budget: BudgetUsage) => Math.max(0, budget.limit_micro_usd! - budget.spent_micro_usd);
  const [budget] = own.filter(({ limit_micro_usd }) => limit_micro_usd != null).sort((a, b) => left(a) - left(b));
  const rate = (user?: string) =>
    rateOf(usage.concurrency.holders?.filter((run) => run.phase === "running" && (!user || run.user === user)) ?? []);
  if (budget) {
    return (
      <Figure title={titleOf(budget)} unit={`left of ${money(budget.limit_micro_usd).replace(/\.00$/, "")}`}>
        <LiveAmount
          key={`${budget.budget} ${budget.day} ${budget.limit_micro_usd}`}
          micro={budget.spent_micro_usd}
          perHour={rate(budget.user)}
          format={(spent) => cents(Math.max(0, budget.limit_micro_usd! - spent))}
        />
      </Figure>
    );
  }
  const today = own.find(({ budget }) => budget === "user_daily");
  return (
    <Figure title={`${isMe(owner) ? "Your" : `${owner}'s`} spend today`}>
      <LiveAmount key={today?.day} micro={today?.spent_micro_usd ?? 0} perHour={rate(owner)} />
    </Figure>
  );
}
