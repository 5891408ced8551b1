// The budgets with their forecasts, and the buttons for limits and kill switches.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { LiveAmount } from "../../components/amount";
import { Skeleton } from "../../components/placeholders";
import { Section } from "../../components/sections";
import { useStatus, useWorkspaceUsages } from "../../data";
import { count, roughMoney, when } from "../../format";
import { mayManage, mayManageCluster, openWorkspaces } from "../../me";
import type { BudgetForecast, Spending, WorkspaceUsage } from "../../model";
import { youOr } from "../../people";
import type { Resource } from "../../resource";
import { chosenWorkspace, workspaceName } from "../workspaces";
import { limitText } from "./amount";
import { BudgetBar } from "./budget-bar";
import { endOfDay } from "./data";
import { KillSwitchButton } from "./killswitch";
import { ClusterLimits, WorkspaceLimits } from "./limits";
import { utcDate } from "./period";

const mostBudgets = 10;
const mostWorkspaces = 3;

export function Budgets({ spending }: { spending: Resource<Spending> }) {
  const chosen = chosenWorkspace();
  const usages = useWorkspaceUsages(chosen ? [chosen] : openWorkspaces().slice(0, mostWorkspaces));
  const refresh = async () => void (await Promise.all([usages.refresh(), spending.refresh()]));
  const edited = useSignal<string | undefined>(undefined); // id of a workspace; its dialog stays open if its row disappears
  const all = spending.value.value?.budgets;
  const budgets = all && all.length > mostBudgets ? all.toSorted(byUrgency).slice(0, mostBudgets) : all;
  return (
    <Section title="Limits" class="costs-limits">
      {!budgets && !spending.error.value && <Skeleton width="100%" />}
      {budgets?.length === 0 && <p class="empty">No budgets set</p>}
      <ul>
        {budgets?.map((budget) => (
          <Budget key={`${budget.budget} ${budget.workspace} ${budget.user}`} budget={budget} at={spending.value.value!.at} />
        ))}
        {usages.value.value?.map((usage) => (
          <WorkspaceRules key={usage.workspace} usage={usage} refresh={refresh} onEdit={() => (edited.value = usage.workspace)} />
        ))}
        {mayManageCluster() && <ClusterRules refresh={refresh} />}
      </ul>
      {!chosen && (openWorkspaces().length > mostWorkspaces || all !== budgets) && (
        <p class="empty">Select a workspace above to see all of its limits.</p>
      )}
      {edited.value && <WorkspaceLimits key="limits" id={edited.value} onClose={() => (edited.value = undefined)} onSaved={refresh} />}
    </Section>
  );
}

/** Puts the budgets first that will be used up, and then those of the cluster. */
const byUrgency = (a: BudgetForecast, b: BudgetForecast) => +!!b.used_up_at - +!!a.used_up_at || +!b.workspace - +!a.workspace;

/** Returns the name of a budget, such as "Today, you" or "December, everybody". */
function titleOf({ budget, day, user, workspace }: BudgetForecast): string {
  const period = budget?.endsWith("daily")
    ? "Today"
    : budget?.endsWith("monthly")
      ? utcDate(Date.parse(day ?? ""), { month: "long" })
      : "Total";
  if (!workspace) return `${period}, cluster-wide`;
  return `${period}, ${user ? youOr(user) : "all members"}${chosenWorkspace() ? "" : ` in ${workspaceName(workspace)}`}`;
}

function Forecast({ budget }: { budget: BudgetForecast }) {
  const { budget: kind, used_up_at: usedUpAt, resets_at: resetsAt } = budget;
  const again = resetsAt ? ` (resets ${when(resetsAt)})` : "";
  if (budget.spent_micro_usd >= (budget.limit_micro_usd ?? 0)) return <small class="bad">exhausted{again}</small>;
  if (usedUpAt)
    return (
      <small class="warn">
        runs out around {when(usedUpAt)}
        {again}
      </small>
    );
  const end = kind?.endsWith("daily") ? `by ${endOfDay(resetsAt)}` : "by month end";
  return (
    <small>
      {budget.forecast_micro_usd > budget.spent_micro_usd
        ? `about ${roughMoney(budget.forecast_micro_usd)} ${end}`
        : `no more spend expected ${end}`}
    </small>
  );
}

function Budget({ budget, at }: { budget: BudgetForecast; at: string }) {
  return (
    <li class="limit fades">
      <span class="name">{titleOf(budget)}</span>
      <span>
        <b>
          <LiveAmount micro={budget.spent_micro_usd} perHour={budget.rate_micro_usd_per_hour} at={at} />
        </b>{" "}
        <span class="soft">of {limitText(budget.limit_micro_usd ?? 0)}</span>
      </span>
      <BudgetBar spent={budget.spent_micro_usd} forecast={budget.forecast_micro_usd} limit={budget.limit_micro_usd} />
      <Forecast budget={budget} />
    </li>
  );
}

/** A workspace or the cluster, with its buttons and warnings. */
const Rules = ({
  name,
  note,
  buttons,
  children,
}: {
  name: string;
  note?: string;
  buttons: ComponentChildren;
  children?: ComponentChildren;
}) => (
  <li class="rules">
    <span class="two-lines">
      <span title={name}>{name}</span>
      {note && <small>{note}</small>}
    </span>
    <span class="buttons">{buttons}</span>
    {children}
  </li>
);

const ChangeButton = ({ of, onClick }: { of: string; onClick: () => void }) => (
  <button type="button" class="small" aria-label={`Edit limits for ${of}`} onClick={onClick}>
    Edit
  </button>
);

function WorkspaceRules({ usage, refresh, onEdit }: { usage: WorkspaceUsage; refresh: () => Promise<void>; onEdit: () => void }) {
  const { active, limit } = usage.concurrency;
  const buttons = mayManage(usage.workspace) && (
    <>
      <ChangeButton of={`workspace ${usage.slug}`} onClick={onEdit} />
      <KillSwitchButton workspace={usage.workspace} name={usage.slug} isOn={usage.kill_switch === "workspace"} refresh={refresh} />
    </>
  );
  return (
    <Rules
      name={`Workspace ${usage.slug}`}
      note={limit ? `${active} of ${count(limit, "concurrent run")}` : `${count(active, "active run")}`}
      buttons={buttons}
    >
      {usage.kill_switch && <p class="bad">The {usage.kill_switch} kill switch is on. New runs can't start.</p>}
      {usage.warnings?.map((warning) => (
        <p key={warning} class="warn reason">
          {warning}
        </p>
      ))}
    </Rules>
  );
}

function ClusterRules({ refresh }: { refresh: () => Promise<void> }) {
  const status = useStatus();
  const isEditing = useSignal(false);
  const cluster = status.value.value?.cluster;
  if (!cluster) return null;
  const refreshAll = async () => void (await Promise.all([status.refresh(), refresh()]));
  const buttons = (
    <>
      <ChangeButton of="the cluster" onClick={() => (isEditing.value = true)} />
      <KillSwitchButton name={cluster.name ?? "berth"} isOn={!!cluster.kill_switch} refresh={refreshAll} />
    </>
  );
  return (
    <Rules name="Cluster" note="across all workspaces" buttons={buttons}>
      {isEditing.value && <ClusterLimits cluster={cluster} onClose={() => (isEditing.value = false)} onSaved={refreshAll} />}
    </Rules>
  );
}
