// The costs of each person, project, workspace or GPU type.
import { useSignal } from "@preact/signals";
import { Person } from "../../components/badges";
import { Segments } from "../../components/controls";
import { Skeleton } from "../../components/placeholders";
import { Section } from "../../components/sections";
import { clock, hours, money, percent } from "../../format";
import { query, setQuery } from "../../router";
import { costText } from "./amount";
import { type Dimension, dimensionsOf } from "./costs";
import { type Period, utcDate } from "./period";
import type { Group } from "./sums";

const names: Record<Dimension, [one: string, many: string]> = {
  user: ["User", "Users"],
  project: ["Project", "Projects"],
  workspace: ["Workspace", "Workspaces"],
  gpu_type: ["GPU type", "GPU types"],
};

const idleRatio = ({ gpuMs, idleMs }: Group) => (gpuMs ? idleMs / gpuMs : undefined);

/** The columns by which the table can be sorted, the highest value first. */
const orders: Record<string, (group: Group) => number> = {
  cost: ({ cost }) => cost,
  time: ({ gpuMs }) => gpuMs,
  idle: (group) => idleRatio(group) ?? -1,
};

const firstRows = 25;
const highIdleRatio = 0.3;

const gpuTime = (ms: number) => (ms ? hours(ms) : "–");

interface CostTableProps {
  scope: string;
  period: Period;
  present: number;
  by: Dimension;
  /** Undefined until the costs are read. */
  groups?: Group[];
  hasFailed: boolean;
  onPoint: (id: string | undefined) => void;
}

export function CostTable({ scope, period, present, by, groups, hasFailed, onPoint }: CostTableProps) {
  const showsAll = useSignal(false);
  const order = Object.keys(orders).find((name) => name === query("sort")) ?? "cost";
  const sorted = groups?.toSorted((a, b) => orders[order](b) - orders[order](a));
  const choice = (
    <Segments
      label="Group by"
      options={dimensionsOf(scope).map((name) => [name, names[name][1]] as const)}
      value={by}
      onChange={(name) => setQuery({ by: name === "user" ? "" : name })}
    />
  );
  const heading = (name: string, text: string, style = "") => (
    <th class={`right ${style}`} aria-sort={order === name ? "descending" : undefined}>
      <button type="button" onClick={() => setQuery({ sort: name === "cost" ? "" : name })}>
        {text}
        {order === name && " ↓"}
      </button>
    </th>
  );
  return (
    <Section title={names[by][1]} note={rangeText(period, present)} end={choice} class="costs-table">
      {sorted?.length === 0 && <p class="empty">No usage in this period</p>}
      {(sorted ? sorted.length > 0 : !hasFailed) && (
        <table aria-label={`Costs by ${names[by][0]}`} onPointerLeave={() => onPoint(undefined)}>
          <thead>
            <tr>
              <th>{names[by][0]}</th>
              <th class="steps-of hide" title="Each row is scaled separately">
                By {{ day: "hour", month: "day", year: "month" }[period.unit]}
              </th>
              {heading("time", "GPU time", "time hide")}
              {heading("idle", "Idle", "idle")}
              {heading("cost", "Cost", "cost")}
              <th class="share">
                <span class="hidden-text">Relative cost</span>
              </th>
            </tr>
          </thead>
          <tbody>
            {sorted?.slice(0, showsAll.value ? undefined : firstRows).map((group) => (
              <Row key={group.id} group={group} isPerson={by === "user"} period={period} highest={groups![0].cost} onPoint={onPoint} />
            ))}
            {!sorted &&
              [0, 1, 2].map((row) => (
                <tr key={row}>
                  <td colSpan={6}>
                    <Skeleton width="100%" />
                  </td>
                </tr>
              ))}
          </tbody>
        </table>
      )}
      {sorted && sorted.length > firstRows && (
        <button type="button" class="small costs-more" onClick={() => (showsAll.value = !showsAll.value)}>
          {showsAll.value ? `Show less` : `Show all ${sorted.length}`}
        </button>
      )}
    </Section>
  );
}

/** Says which part of a period the table covers, such as "1 to 22 December". */
function rangeText({ unit, from, until }: Period, present: number): string {
  const last = Math.min(present, until - 1);
  const date = (at: number) => utcDate(at, { day: "numeric", month: "long" });
  if (unit === "day") return `${date(from)}, from ${clock(from)}`;
  if (date(from) === date(last)) return date(from);
  return `${date(from)} – ${unit === "month" ? new Date(last).getUTCDate() : date(last)}`;
}

function Row({
  group,
  isPerson,
  period,
  highest,
  onPoint,
}: {
  group: Group;
  isPerson: boolean;
  period: Period;
  highest: number;
  onPoint: (id: string) => void;
}) {
  const idle = idleRatio(group);
  const width = (amount: number) => `${highest ? (100 * amount) / highest : 0}%`;
  return (
    <tr onPointerEnter={() => onPoint(group.id)}>
      <td title={group.name}>{isPerson ? <Person user={group.name} /> : group.name}</td>
      <td class="hide">
        <Bars
          values={period.unit === "year" ? byMonth(group.steps, period) : group.steps}
          slots={{ day: 24, month: Math.max(22, group.steps.length), year: 12 }[period.unit]}
          colour={group.colour()}
        />
      </td>
      <td class="right hide">{gpuTime(group.gpuMs)}</td>
      <td
        class={(idle ?? 0) > highIdleRatio ? "right warn" : "right"}
        title={group.idleCost ? `${money(group.idleCost)} spent on idle GPUs` : undefined}
      >
        {percent(idle)}
      </td>
      <td class="right">
        <b>{costText(group.cost, highest)}</b>
      </td>
      <td>
        <span
          class="costs-bar fades"
          style={{ "--load": group.colour(), "--held": group.colour("held"), "--edge": group.colour("edge") }}
        >
          <i style={{ width: width(group.cost - group.idleCost) }} />
          <i style={{ width: width(group.idleCost) }} />
        </span>
      </td>
    </tr>
  );
}

function byMonth(days: number[], { from, step }: Period): number[] {
  const months: number[] = [];
  days.forEach((cost, at) => {
    const month = new Date(from + at * step).getUTCMonth();
    months[month] = (months[month] ?? 0) + cost;
  });
  return months;
}

/** Small bars with their own scale. slots is the number of bars that fill the width. */
function Bars({ values, slots, colour }: { values: number[]; slots: number; colour: string }) {
  const [width, height] = [176, 22];
  const highest = Math.max(...values, 1);
  return (
    <svg class="fades" width={width} height={height} aria-hidden="true">
      {values.map((value, at) => {
        const size = Math.max(1, (value / highest) * (height - 2));
        return (
          <rect
            key={at}
            x={(at * width) / slots}
            y={height - size}
            width={width / slots - 1.5}
            height={size}
            rx="1"
            fill={value ? colour : "var(--line)"}
          />
        );
      })}
    </svg>
  );
}
