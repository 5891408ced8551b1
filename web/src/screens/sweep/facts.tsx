// The sidebar next to a sweep's task table, which shows the sweep's owner, resources and cost.
// A sweep is a job array with one task for each combination of parameter values.
import { LiveAmount } from "../../components/amount";
import { Person } from "../../components/badges";
import { rateOf } from "../../data";
import { count, gpuName, money, percent, roughMoney, runCores, runMemory, when } from "../../format";
import type { Instance } from "../../model";
import { WhatRuns } from "../job/source";
import { forecastOf, type SweepRun } from "./runs";

/** gpu_fraction is in thousandths of a GPU. */
const wholeGpu = 1000;

/** Describes the GPUs that each task gets, with a trailing comma. Returns "" if tasks get no GPUs. */
function gpuPrefix({ gpu_count, gpu_type, gpu_fraction }: Instance["resources"]): string {
  if (!gpu_count) return "";
  if (gpu_fraction && gpu_fraction < wholeGpu) return `${percent(gpu_fraction / wholeGpu)} of a GPU, `;
  if (gpu_type) return `${gpu_count} × ${gpuName(gpu_type)}, `;
  return `${count(gpu_count, "GPU")}, `;
}

/** Estimates what the sweep will have cost once it finishes, capped at its budget. */
function finalCost(array: Instance, remainingCost: number): number {
  return Math.min(array.budget_micro_usd ?? Infinity, array.cost_micro_usd + remainingCost);
}

export function Facts({ array, runs }: { array: Instance; runs: SweepRun[] }) {
  const { cpu_milli = 0, memory_mib } = array.resources;
  const running = runs.filter(({ kind }) => kind === "running");
  const rate = rateOf(running.flatMap(({ task }) => task.latest_run ?? []));
  const forecast = array.desired === "running" ? forecastOf(runs) : undefined;

  // A parameter with a single value is the same in every task, so it's listed here rather than in the table.
  const constants = (array.job_array?.sweep ?? []).filter(({ values }) => new Set(values).size === 1);

  // WhatRuns renders the rows that every job's sidebar has, between the sweep's own before and after rows.
  const before = (
    <>
      <dt>Owner</dt>
      <dd>
        <Person user={array.owner} />
      </dd>
      {constants.length > 0 && <dt>Constants</dt>}
      {constants.length > 0 && <dd>{constants.map(({ name, values }) => `${name}=${values[0]}`).join(", ")}</dd>}
      <dt>Per task</dt>
      <dd>
        {gpuPrefix(array.resources)}
        {runCores(cpu_milli)}, {runMemory(memory_mib)}
      </dd>
    </>
  );

  const after = (
    <>
      <dt>Submitted</dt>
      <dd>{when(array.created_at)}</dd>
      <dt>Cost</dt>
      <dd>
        <b>
          <LiveAmount micro={array.cost_micro_usd} perHour={rate} />
        </b>
        {!!forecast?.cost && `, about ${roughMoney(finalCost(array, forecast.cost))} when finished`}
      </dd>
      {!!array.budget_micro_usd && <dt>Budget</dt>}
      {!!array.budget_micro_usd && <dd>{money(array.budget_micro_usd)}</dd>}
    </>
  );

  return <WhatRuns job={array} before={before} after={after} />;
}
