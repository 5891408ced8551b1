// The Limits section of the Costs screen. It lists the budgets with their forecasts, and then a row for each
// workspace and for the cluster, with buttons for its limits and its kill switch (which stops all of its runs).
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { LiveAmount } from "../../components/amount";
import { Skeleton } from "../../components/placeholders";
import { Section } from "../../components/sections";
import { useStatus, useWorkspaceUsages } from "../../data";
import { count, roughMoney, when } from "../../format";
import { canManage, canManageCluster, openWorkspaces } from "../../me";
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

// The most rows of each kind that the section shows.
const maxBudgets = 10;
const maxWorkspaces = 3;

export function Budgets({ spending }: { spending: Resource<Spending> }) {
  const chosen = chosenWorkspace();
  const usages = useWorkspaceUsages(chosen ? [chosen] : openWorkspaces().slice(0, maxWorkspaces));
  const refresh = async () => {
    await Promise.all([usages.refresh(), spending.refresh()]);
  };

  // The ID of the workspace being edited. It's kept here so that the dialog stays open if its row disappears.
  const edited = useSignal<string | undefined>(undefined);

  const allBudgets = spending.value.value?.budgets;
  const tooManyBudgets = !!allBudgets && allBudgets.length > maxBudgets;
  const budgets = tooManyBudgets ? allBudgets.toSorted(byUrgency).slice(0, maxBudgets) : allBudgets;
  const someHidden = !chosen && (openWorkspaces().length > maxWorkspaces || tooManyBudgets);

  return (
    <Section title="Limits" class="costs-limits">
      {!budgets && !spending.error.value && <Skeleton width="100%" />}
      {budgets?.length === 0 && <p class="empty">No budgets set</p>}
      <ul>
        {budgets?.map((budget) => (
          <Budget key={keyOf(budget)} budget={budget} at={spending.value.value!.at} />
        ))}
        {usages.value.value?.map((usage) => (
          <WorkspaceRules
            key={usage.workspace}
            usage={usage}
            refresh={refresh}
            onEdit={() => (edited.value = usage.workspace)}
          />
        ))}
        {canManageCluster() && <ClusterRules refresh={refresh} />}
      </ul>
      {someHidden && <p class="empty">Select a workspace above to see all of its limits.</p>}
      {edited.value && (
        <WorkspaceLimits key="limits" id={edited.value} onClose={() => (edited.value = undefined)} onSaved={refresh} />
      )}
    </Section>
  );
}

const keyOf = ({ budget, workspace, user }: BudgetForecast) => `${budget} ${workspace} ${user}`;

/** Puts budgets that are expected to run out before the others. Within each group, cluster-wide budgets come first. */
function byUrgency(a: BudgetForecast, b: BudgetForecast): number {
  if (a.used_up_at && !b.used_up_at) return -1;
  if (!a.used_up_at && b.used_up_at) return 1;
  if (!a.workspace && b.workspace) return -1;
  if (a.workspace && !b.workspace) return 1;
  return 0;
}

function periodOf({ budget: kind, day }: BudgetForecast): string {
  if (kind?.endsWith("daily")) return "Today";
  if (kind?.endsWith("monthly")) return utcDate(Date.parse(day ?? ""), { month: "long" });
  return "Total";
}

/** Returns a budget's title, such as "Today, you" or "December, all members". */
function titleOf(budget: BudgetForecast): string {
  const period = periodOf(budget);
  if (!budget.workspace) return `${period}, cluster-wide`;

  const who = budget.user ? youOr(budget.user) : "all members";
  const where = chosenWorkspace() ? "" : ` in ${workspaceName(budget.workspace)}`;
  return `${period}, ${who}${where}`;
}

function Forecast({ budget }: { budget: BudgetForecast }) {
  const { budget: kind, used_up_at: usedUpAt, resets_at: resetsAt } = budget;
  const resets = resetsAt ? ` (resets ${when(resetsAt)})` : "";

  const exhausted = budget.spent_micro_usd >= (budget.limit_micro_usd ?? 0);
  if (exhausted) return <small class="bad">exhausted{resets}</small>;

  if (usedUpAt) {
    return (
      <small class="warn">
        runs out around {when(usedUpAt)}
        {resets}
      </small>
    );
  }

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

interface RulesProps {
  name: string;
  note?: string;
  buttons: ComponentChildren;
  children?: ComponentChildren;
}

/** The row for a workspace or the cluster, with its buttons and warnings. */
const Rules = ({ name, note, buttons, children }: RulesProps) => (
  <li class="rules">
    <span class="two-lines">
      <span title={name}>{name}</span>
      {note && <small>{note}</small>}
    </span>
    <span class="buttons">{buttons}</span>
    {children}
  </li>
);

const EditButton = ({ of, onClick }: { of: string; onClick: () => void }) => (
  <button type="button" class="small" aria-label={`Edit limits for ${of}`} onClick={onClick}>
    Edit
  </button>
);

interface WorkspaceRulesProps {
  usage: WorkspaceUsage;
  refresh: () => Promise<void>;
  onEdit: () => void;
}

function WorkspaceRules({ usage, refresh, onEdit }: WorkspaceRulesProps) {
  const { active, limit } = usage.concurrency;
  const note = limit ? `${active} of ${count(limit, "concurrent run")}` : count(active, "active run");

  const buttons = canManage(usage.workspace) && (
    <>
      <EditButton of={`workspace ${usage.slug}`} onClick={onEdit} />
      <KillSwitchButton
        workspace={usage.workspace}
        name={usage.slug}
        isOn={usage.kill_switch === "workspace"}
        refresh={refresh}
      />
    </>
  );

  return (
    <Rules name={`Workspace ${usage.slug}`} note={note} buttons={buttons}>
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
  const editing = useSignal(false);
  const cluster = status.value.value?.cluster;
  if (!cluster) return null;

  const refreshAll = async () => {
    await Promise.all([status.refresh(), refresh()]);
  };

  const buttons = (
    <>
      <EditButton of="the cluster" onClick={() => (editing.value = true)} />
      <KillSwitchButton name={cluster.name ?? "berth"} isOn={!!cluster.kill_switch} refresh={refreshAll} />
    </>
  );

  return (
    <Rules name="Cluster" note="across all workspaces" buttons={buttons}>
      {editing.value && (
        <ClusterLimits cluster={cluster} onClose={() => (editing.value = false)} onSaved={refreshAll} />
      )}
    </Rules>
  );
}
