// The key numbers at the top of the instance screen: cost so far, price, start or end time, and remaining budget.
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

  // The price is known once the run has a node. For a group of jobs that run together (a gang), it's their total.
  const rate = run?.node ? sumOf(latestRuns(instance), (jobRun) => jobRun.rate_micro_usd_per_hour) : undefined;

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
      <StartOrEnd instance={instance} details={details} />
      <Budget instance={instance} />
    </div>
  );
}

/** The text that follows the end time, as in "in 5m, if still idle". */
const endConditions: Record<End["cause"], string> = {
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

function timeUntil(at: number): string {
  const remainingMs = at - now.value;
  return remainingMs < 1000 ? "any moment now" : `in ${span(remainingMs)}`;
}

/** Shows when a queued run will start, when an active run will end, or when a finished run ended. */
function StartOrEnd({ instance, details: { queue, end } }: { instance: Instance; details: Details }) {
  const { phase, started_at, ended_at } = instance.latest_run ?? {};
  if (phase === "pending") {
    const start = queue?.starts_at && Math.max(now.value, Date.parse(queue.starts_at));
    return (
      <Figure title={start ? "Estimated start" : "Starts"} unit={!!start && timeUntil(start)}>
        {start ? when(start) : "Unknown"}
      </Figure>
    );
  }

  if (ended_at) {
    const duration = started_at && `after ${span(Date.parse(ended_at) - Date.parse(started_at))}`;
    return (
      <Figure title={isSleeping(instance) ? "Asleep since" : "Ended"} unit={duration}>
        {when(ended_at)}
      </Figure>
    );
  }

  if (!isLive(instance)) return null;
  return (
    <Figure title={end?.isForecast ? "Estimated end" : "Ends"} unit={describeEnd(end, instance)}>
      {end ? when(end.at) : "Not set"}
    </Figure>
  );
}

function describeEnd(end: End | undefined, instance: Instance): string {
  if (end) return `${timeUntil(end.at)}, ${endConditions[end.cause]}`;
  if (instance.kind === "job") return "runs until the command exits";

  const sleepsWhenIdle = instance.service && instance.idle_timeout_seconds;
  return `runs until ${sleepsWhenIdle ? "idle" : "stopped"}`;
}

function periodSuffix(budget: string): string {
  if (budget.endsWith("daily")) return " today";
  if (budget.endsWith("monthly")) return " this month";
  return "";
}

const possessive = (user: string) => (isMe(user) ? "Your" : `${user}'s`);

function titleOf({ budget, user = "" }: BudgetUsage): string {
  const period = periodSuffix(budget);
  if (user) return `${possessive(user)} budget${period}`;
  return `${budget.startsWith("cluster") ? "Cluster" : "Workspace"} budget${period}`;
}

/** Returns the budget with the least money left, or undefined if none of them has a limit. */
function tightestBudget(budgets: BudgetUsage[]): BudgetUsage | undefined {
  const limited = budgets.filter(({ limit_micro_usd }) => limit_micro_usd != null);
  const remaining = (budget: BudgetUsage) => Math.max(0, budget.limit_micro_usd! - budget.spent_micro_usd);
  return limited.sort((a, b) => remaining(a) - remaining(b))[0];
}

/** Shows the budget with the least money left. If no budget has a limit, it shows what the owner has spent today. */
function Budget({ instance: { workspace, owner } }: { instance: Instance }) {
  const found = findWorkspace(workspace);
  const usage = useWorkspaceUsages(found ? [found] : []).value.value?.[0];
  if (!usage) return null;

  const applicable = usage.budgets?.filter(({ user }) => !user || user === owner) ?? [];
  const budget = tightestBudget(applicable);

  // Returns the hourly spend of one user, or of the whole workspace if no user is given.
  const rate = (user?: string) => {
    const running = usage.concurrency.holders?.filter((run) => run.phase === "running") ?? [];
    return rateOf(running.filter((run) => !user || run.user === user));
  };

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

  const today = applicable.find(({ budget }) => budget === "user_daily");
  return (
    <Figure title={`${possessive(owner)} spend today`}>
      <LiveAmount key={today?.day} micro={today?.spent_micro_usd ?? 0} perHour={rate(owner)} />
    </Figure>
  );
}
