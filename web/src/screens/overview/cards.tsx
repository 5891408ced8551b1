// Cards of the overview: what waits, what is left of the budgets, and what ends soon.
import { withWorkspace } from "../../commands";
import type { ComponentChildren } from "preact";
import { Card, Elapsed, Empty, Meter, Time } from "../../components/basics";
import { money } from "../../format";
import type { BudgetUsage, Overview as Status, WorkspaceUsage } from "../../model";
import { href } from "../../router";

export function Waiting({ status }: { status: Status | undefined }) {
  const run = status?.longest_waiting;
  return (
    <Card title="Longest waiting" aside={<a href={href("jobs?status=PENDING")}>Waiting jobs</a>}>
      {run ? (
        <p>
          <a href={href(`instances/${run.instance}`)}>
            <b>{run.name}</b>
          </a>{" "}
          of {run.user}, for <Elapsed since={run.since} />
          <br />
          {withWorkspace(run.workspace, run.message)}
        </p>
      ) : (
        <Empty>{status ? "Nothing waits for resources." : "…"}</Empty>
      )}
    </Card>
  );
}

export function Budgets({ usages }: { usages: WorkspaceUsage[] | undefined }) {
  const rows = usages?.flatMap((usage) =>
    (usage.budgets ?? []).filter((budget) => budget.budget === "workspace_daily" && budget.limit_micro_usd != null).map((budget) => ({ slug: usage.slug, budget })),
  );
  return (
    <Card title="Budgets today" aside={<a href={href("money")}>Details</a>}>
      {rows?.length === 0 && <Empty>No workspace has a daily budget.</Empty>}
      <ul class="list">
        {rows?.map(({ slug, budget }) => (
          <Budget key={slug} name={slug} budget={budget} />
        ))}
      </ul>
    </Card>
  );
}

function Budget({ name, budget }: { name: string; budget: BudgetUsage }) {
  const used = (budget.spent_micro_usd ?? 0) + (budget.reserved_micro_usd ?? 0);
  const share = budget.limit_micro_usd ? used / budget.limit_micro_usd : undefined;
  return (
    <Line name={name}>
      <Meter share={share}>
        {money(budget.spent_micro_usd)} of {money(budget.limit_micro_usd)}
      </Meter>
    </Line>
  );
}

const Line = ({ name, children }: { name: string; children: ComponentChildren }) => (
  <li class="two-lines">
    <b>{name}</b>
    {children}
  </li>
);

export function EndingSoon({ status }: { status: Status | undefined }) {
  const ending = status?.ending_soon ?? [];
  if (!ending.length) return null;
  return (
    <Card title="Ends soon">
      <ul class="list">
        {ending.map((object) => (
          <li key={object.instance ?? object.run}>
            {object.instance ? <a href={href(`instances/${object.instance}`)}>{object.name}</a> : object.name} <Time at={object.ends_at} />
            <br />
            <small>{withWorkspace(object.workspace, object.message)}</small>
          </li>
        ))}
      </ul>
    </Card>
  );
}
