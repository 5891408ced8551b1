// The table of a sweep: parameters beside results. Order, filter and columns are in the address.
import { useComputed } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { LiveAmount } from "../../components/amount";
import { Menu } from "../../components/menu";
import { Section, Segments, State } from "../../components/parts";
import { count, money, span } from "../../format";
import { instanceHref, navigate, query, setQuery } from "../../router";
import { pathOf } from "../job/chart";
import { formatMetric, hasDiverged, importanceOf, scaleOf, titleOf } from "../job/metrics";
import { byMerit, type SweepRun } from "./runs";
import { pointsAt, type SweepView } from "./view";

export interface Column {
  /** The name in the address. Parameters begin with "p.", metrics with "m.". */
  key: string;
  title: string;
  cell: (run: SweepRun) => ComponentChildren;
  /** Runs without a value come last in both directions. */
  sort?: (run: SweepRun) => number | string | undefined;
  isUsual: boolean;
  /** A phone leaves out the column, unless the user has chosen columns. */
  isMinor?: boolean;
  class?: string;
}

const rowsAtFirst = 30;

export function columnsOf(view: SweepView, metrics: string[]): Column[] {
  const { parameters, goal, runs } = view;
  const metric = (name: string, isUsual: boolean): Column => ({
    key: `m.${name}`,
    title: titleOf(name),
    cell: ({ metrics }) => <span class={hasDiverged(metrics.get(name)) ? "bad" : undefined}>{formatMetric(metrics.get(name))}</span>,
    sort: ({ metrics }) => metrics.get(name)?.value ?? (hasDiverged(metrics.get(name)) ? undefined : metrics.get(name)?.text),
    isUsual,
    isMinor: name !== goal.name,
  });
  const others = metrics.filter((name) => name !== goal.name);
  const usualOthers = others
    .filter((name) => importanceOf(name) >= 0 && !parameters.some((parameter) => parameter.name === name))
    .slice(0, parameters.length > 2 ? 1 : 2);
  return [
    ...parameters.map(({ name }, at): Column => ({
      key: `p.${name}`,
      title: titleOf(name),
      cell: ({ values }) => values[name],
      sort: ({ values }) => numberOrText(values[name]),
      isUsual: at < 5,
      isMinor: at > 1,
    })),
    ...(goal.name ? [metric(goal.name, true)] : []),
    ...(runs.some(({ curve }) => curve)
      ? [{ key: "curve", title: "curve", cell: curveDrawer(view), isUsual: true, isMinor: parameters.length > 1, class: "curve" }]
      : []),
    ...others.map((name) => metric(name, usualOthers.includes(name))),
    { key: "state", title: "state", cell: stateText, sort: ({ state }) => state, isUsual: !goal.name, class: "left" },
    {
      key: "host",
      title: "host",
      cell: ({ member }) => member.latest_run?.node_name ?? "–",
      sort: ({ member }) => member.latest_run?.node_name,
      isUsual: !goal.name,
      isMinor: true,
      class: "left",
    },
    { key: "time", title: "time", cell: ({ time }) => span(time ?? NaN), sort: ({ time }) => time, isUsual: true, isMinor: true },
    {
      key: "cost",
      title: "cost",
      cell: costOf,
      sort: ({ member }) => member.cost_micro_usd,
      isUsual: runs.some(({ member }) => member.cost_micro_usd || member.latest_run?.rate_micro_usd_per_hour),
    },
  ];
}

export const numberOrText = (text = "") => (text.trim() && Number.isFinite(Number(text)) ? Number(text) : text);

export const stateText = ({ kind, state, member }: SweepRun) =>
  kind === "failed" && member.latest_run?.exit_code ? `Failed with exit code ${member.latest_run.exit_code}` : state;

function costOf({ kind, member: { cost_micro_usd: cost, latest_run: run } }: SweepRun) {
  if (kind === "running") return <LiveAmount micro={cost} perHour={run?.rate_micro_usd_per_hour} />;
  return cost || run?.started_at ? money(cost) : "–";
}

/** Returns a function that draws the curve of a run. All curves have the same axes. */
function curveDrawer({ runs, best }: SweepView) {
  const curves = runs.flatMap(({ curve }) => curve ?? []);
  const { place } = scaleOf(curves.slice(0, 500).map(({ values }) => values));
  const [first, last] = curves.reduce(
    ([first, last], { steps }) => [Math.min(first, steps[0]), Math.max(last, steps.at(-1)!)],
    [Infinity, -Infinity],
  );
  return (run: SweepRun) => {
    const points = run.curve?.values.map((value, at) =>
      value === null
        ? undefined
        : [(250 * (run.curve!.steps[at] - first)) / (last - first || 1), 19 - 18 * Math.max(0, Math.min(1, place(value)))],
    );
    return (
      <svg viewBox="0 0 250 20" preserveAspectRatio="none" aria-hidden="true">
        <path
          d={pathOf(points ?? [])}
          fill="none"
          stroke={run === best ? "var(--ink)" : "var(--soft)"}
          stroke-width="1.3"
          stroke-linejoin="round"
          vector-effect="non-scaling-stroke"
        />
      </svg>
    );
  };
}

function sorted(runs: SweepRun[], column: Column | undefined, isDescending: boolean): SweepRun[] {
  if (!column) return runs.toSorted(byMerit);
  const compare = (a: number | string, b: number | string) =>
    typeof a === "number" && typeof b === "number" ? a - b : String(a).localeCompare(String(b), "en", { numeric: true });
  return runs
    .map((run) => ({ run, key: column.sort!(run) }))
    .sort(({ key: a }, { key: b }) =>
      a === undefined || b === undefined ? Number(a === undefined) - Number(b === undefined) : compare(a, b) * (isDescending ? -1 : 1),
    )
    .map(({ run }) => run);
}

/** Whether a run has all words of a search: NAME=VALUE, or the number of the run, or a part of a value. */
function matches({ number, values }: SweepRun, search: string): boolean {
  return search.split(/\s+/).every((word) => {
    const [name, value] = word.split(/=(.*)/);
    if (value !== undefined) return name in values && (value === "" || numberOrText(values[name]) === numberOrText(value));
    return (
      word === String(number) ||
      Object.entries(values).some(([name, text]) => name !== "index" && (text.includes(word) || name.startsWith(word)))
    );
  });
}

const filters = [
  ["done", "Done"],
  ["running", "Running"],
  ["waiting", "Waiting"],
  ["failed", "Failed"],
  ["stopped", "Cancelled"],
] as const;

export const numberColumn: Column = {
  key: "run",
  title: "Run",
  cell: () => null,
  sort: ({ number }) => number,
  isUsual: true,
  class: "left",
};

export function RunsTable({ view, metrics }: { view: SweepView; metrics: string[] }) {
  const { runs, goal } = view;
  const all = columnsOf(view, metrics);
  // The address has the columns that differ from the usual choice, so a metric that appears later isn't hidden.
  const toggled = query("columns").split(" ").filter(Boolean).map(unescapeKey);
  const columns = all
    .filter(({ key, isUsual }) => isUsual !== toggled.includes(key))
    .map((column) => ({ ...column, class: `${column.class ?? "right"}${column.isMinor && !toggled.includes(column.key) ? " hide" : ""}` }));
  const toggle = (key: string) =>
    setQuery({ columns: (toggled.includes(key) ? toggled.filter((other) => other !== key) : [...toggled, key]).map(escapeKey).join(" ") });
  const sortColumn = [numberColumn, ...all].find(({ key, sort }) => sort && key === query("sort").replace(/^-/, ""));
  const order = sortColumn ? query("sort") : !goal.name ? "run" : `${goal.isLowerBetter ? "" : "-"}m.${goal.name}`;
  const found = runs.filter(
    (run) => (!query("show") || run.kind === query("show")) && (!query("q").trim() || matches(run, query("q").trim())),
  );
  const rows = sorted(found, sortColumn ?? (goal.name ? undefined : numberColumn), order.startsWith("-")).slice(
    0,
    Number(query("rows")) || rowsAtFirst,
  );
  const options = filters.flatMap(([kind, text]) => {
    const number = runs.filter((run) => run.kind === kind).length;
    return number || kind === query("show") ? [[kind as string, `${text} ${number}`] as const] : [];
  });
  const tools = (
    <>
      {(runs.length > 12 || query("q")) && (
        <input
          type="search"
          aria-label="Filter the runs"
          placeholder={view.parameters[0] ? `${view.parameters[0].name}=${view.parameters[0].values[0]}` : "Number"}
          value={query("q")}
          onInput={({ currentTarget }) => setQuery({ q: currentTarget.value })}
        />
      )}
      <Segments
        label="Runs shown"
        options={[["", `All ${runs.length}`], ...options]}
        value={query("show")}
        onChange={(show) => setQuery({ show })}
      />
      <Menu text="Columns" kind="small">
        {() =>
          all.map(({ key, title, isUsual }) => (
            <label key={key} class="check sweep-column">
              <input type="checkbox" name={key} checked={isUsual !== toggled.includes(key)} onChange={() => toggle(key)} />{" "}
              <span>{title}</span>
            </label>
          ))
        }
      </Menu>
    </>
  );
  return (
    <Section title="Runs" class="sweep-runs" end={tools}>
      <div class="scroll">
        <table aria-label="Runs">
          <thead>
            <tr>
              {[numberColumn, ...columns].map((column) => (
                <Title key={column.key} column={column} order={order} />
              ))}
            </tr>
          </thead>
          <tbody>
            {rows.map((run) => (
              <Row key={run.id} run={run} view={view} columns={columns} />
            ))}
          </tbody>
        </table>
      </div>
      {!found.length && <p class="empty">No run matches the filter.</p>}
      {found.length > rows.length && (
        <p class="more">
          <button type="button" class="small" onClick={() => setQuery({ rows: String(rows.length + 200) })}>
            Show {count(Math.min(200, found.length - rows.length), "more run")}
          </button>{" "}
          <small>
            {rows.length} of {count(found.length, "run")}
          </small>
        </p>
      )}
    </Section>
  );
}

const escapeKey = (key: string) => key.replaceAll(" ", "\t");
const unescapeKey = (key: string) => key.replaceAll("\t", " ");

function Title({ column: { key, title, sort, class: name }, order }: { column: Column; order: string }) {
  const direction = order === key ? "ascending" : order === `-${key}` ? "descending" : undefined;
  return (
    <th class={name} aria-sort={direction}>
      {sort ? (
        <button type="button" title={title} onClick={() => setQuery({ sort: direction === "ascending" ? `-${key}` : key })}>
          {title.length > 24 ? `…${title.slice(-23)}` : title}
          <span aria-hidden="true">{direction && (direction === "ascending" ? " ↑" : " ↓")}</span>
        </button>
      ) : (
        title
      )}
    </th>
  );
}

function Row({ run, view, columns }: { run: SweepRun; view: SweepView; columns: Column[] }) {
  const isPointed = useComputed(() => view.pointed.value === run.id).value;
  const open = ({ target }: MouseEvent) =>
    !(target as Element).closest("a") && getSelection()?.isCollapsed !== false && navigate(`jobs/${run.id}`);
  return (
    <tr class={`${run === view.best ? "best" : ""} ${isPointed ? "on" : ""}`} onClick={open} {...pointsAt(view.pointed, run.id)}>
      <td>
        <a href={instanceHref(run.member)} title={run.member.name}>
          <State kind={run.kind} label={stateText(run)} /> {run.number}
        </a>
      </td>
      {columns.map(({ key, cell, class: name }) => (
        <td key={key} class={name} title={key.startsWith("p.") ? run.values[key.slice(2)] : key.startsWith("m.") ? run.problem : undefined}>
          {cell(run)}
        </td>
      ))}
    </tr>
  );
}
