// The table of costs by person, project, workspace or GPU type.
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

const names: Record<Dimension, { singular: string; plural: string }> = {
  user: { singular: "User", plural: "Users" },
  project: { singular: "Project", plural: "Projects" },
  workspace: { singular: "Workspace", plural: "Workspaces" },
  gpu_type: { singular: "GPU type", plural: "GPU types" },
};

/** The time that one bar in a row's chart covers, for each length of period. */
const barUnits = { day: "hour", month: "day", year: "month" };

const idleRatio = ({ gpuMs, idleMs }: Group) => (gpuMs ? idleMs / gpuMs : undefined);

/** The sort key of each sortable column. The table always sorts in descending order. */
const sortKeys: Record<string, (group: Group) => number> = {
  cost: ({ cost }) => cost,
  time: ({ gpuMs }) => gpuMs,
  idle: (group) => idleRatio(group) ?? -1,
};

const firstRows = 25; // shown until the user clicks "Show all"
const highIdleRatio = 0.3; // a higher share of idle time is shown as a warning

const gpuTime = (ms: number) => (ms ? hours(ms) : "–");

interface CostTableProps {
  /** A workspace, or "*" for all workspaces. */
  scope: string;
  period: Period;
  /** The current time, in milliseconds since the epoch. */
  present: number;
  /** What each row represents. */
  by: Dimension;
  /** The costs by group, or undefined until they have loaded. */
  groups?: Group[];
  hasFailed: boolean;
  /** Called with the ID of the row under the pointer, or with undefined when the pointer leaves the table. */
  onPoint: (id: string | undefined) => void;
}

export function CostTable({ scope, period, present, by, groups, hasFailed, onPoint }: CostTableProps) {
  const expanded = useSignal(false);

  const order = Object.keys(sortKeys).find((name) => name === query("sort")) ?? "cost";
  const sortKey = sortKeys[order];
  const sorted = groups?.toSorted((a, b) => sortKey(b) - sortKey(a));
  const shown = expanded.value ? sorted : sorted?.slice(0, firstRows);

  // While the costs are loading, the table is shown with placeholder rows.
  const showTable = sorted ? sorted.length > 0 : !hasFailed;

  const choice = (
    <Segments
      label="Group by"
      options={dimensionsOf(scope).map((name) => [name, names[name].plural] as const)}
      value={by}
      onChange={(name) => setQuery({ by: name === "user" ? "" : name })}
    />
  );

  const heading = (name: string, text: string, className = "") => (
    <th class={`right ${className}`} aria-sort={order === name ? "descending" : undefined}>
      <button type="button" onClick={() => setQuery({ sort: name === "cost" ? "" : name })}>
        {text}
        {order === name && " ↓"}
      </button>
    </th>
  );

  return (
    <Section title={names[by].plural} note={rangeText(period, present)} end={choice} class="costs-table">
      {sorted?.length === 0 && <p class="empty">No usage in this period</p>}
      {showTable && (
        <table aria-label={`Costs by ${names[by].singular}`} onPointerLeave={() => onPoint(undefined)}>
          <thead>
            <tr>
              <th>{names[by].singular}</th>
              <th class="steps-of hide" title="Each row is scaled separately">
                By {barUnits[period.unit]}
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
            {shown?.map((group) => (
              <Row
                key={group.id}
                group={group}
                isPerson={by === "user"}
                period={period}
                highest={groups![0].cost}
                onPoint={onPoint}
              />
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
        <button type="button" class="small costs-more" onClick={() => (expanded.value = !expanded.value)}>
          {expanded.value ? "Show less" : `Show all ${sorted.length}`}
        </button>
      )}
    </Section>
  );
}

/** Describes the part of a period that the table covers, such as "December 1 – 22". */
function rangeText({ unit, from, until }: Period, present: number): string {
  const last = Math.min(present, until - 1);
  const date = (at: number) => utcDate(at, { day: "numeric", month: "long" });

  if (unit === "day") return `${date(from)}, from ${clock(from)}`;
  if (date(from) === date(last)) return date(from);
  return `${date(from)} – ${unit === "month" ? new Date(last).getUTCDate() : date(last)}`;
}

interface RowProps {
  group: Group;
  isPerson: boolean;
  period: Period;
  /** The cost of the most expensive group, which corresponds to a full-width bar. */
  highest: number;
  onPoint: (id: string) => void;
}

function Row({ group, isPerson, period, highest, onPoint }: RowProps) {
  const idle = idleRatio(group);
  const oftenIdle = idle !== undefined && idle > highIdleRatio;
  const width = (amount: number) => `${highest ? (100 * amount) / highest : 0}%`;

  // Early in a month, leave empty slots so that the few bars don't get too wide.
  const slots = { day: 24, month: Math.max(22, group.steps.length), year: 12 };
  const bars = period.unit === "year" ? byMonth(group.steps, period) : group.steps;

  return (
    <tr onPointerEnter={() => onPoint(group.id)}>
      <td title={group.name}>{isPerson ? <Person user={group.name} /> : group.name}</td>
      <td class="hide">
        <Bars values={bars} slots={slots[period.unit]} color={group.color()} />
      </td>
      <td class="right hide">{gpuTime(group.gpuMs)}</td>
      <td
        class={oftenIdle ? "right warn" : "right"}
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
          style={{ "--load": group.color(), "--held": group.color("held"), "--edge": group.color("edge") }}
        >
          <i style={{ width: width(group.cost - group.idleCost) }} />
          <i style={{ width: width(group.idleCost) }} />
        </span>
      </td>
    </tr>
  );
}

/** Adds up the daily costs of a year into monthly ones. */
function byMonth(days: number[], { from, step }: Period): number[] {
  const months: number[] = [];
  days.forEach((cost, day) => {
    const month = new Date(from + day * step).getUTCMonth();
    months[month] = (months[month] ?? 0) + cost;
  });
  return months;
}

/** A small bar chart, scaled to its own highest value. slots is the number of bars that would fill the width. */
function Bars({ values, slots, color }: { values: number[]; slots: number; color: string }) {
  const width = 176;
  const height = 22;
  const highest = Math.max(...values, 1);

  return (
    <svg class="fades" width={width} height={height} aria-hidden="true">
      {values.map((value, index) => {
        const size = Math.max(1, (value / highest) * (height - 2));
        return (
          <rect
            key={index}
            x={(index * width) / slots}
            y={height - size}
            width={width / slots - 1.5}
            height={size}
            rx="1"
            fill={value ? color : "var(--line)"}
          />
        );
      })}
    </svg>
  );
}
