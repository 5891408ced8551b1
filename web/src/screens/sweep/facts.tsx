// The owner, the resources and the cost of a sweep (an array of tasks), beside the table of its runs.
import { LiveAmount } from "../../components/amount";
import { Person } from "../../components/badges";
import { rateOf } from "../../data";
import { count, gpuName, money, percent, roughMoney, runCores, runMemory, when } from "../../format";
import type { Instance } from "../../model";
import { WhatRuns } from "../job/source";
import { forecastOf, type SweepRun } from "./runs";

export function Facts({ array, runs }: { array: Instance; runs: SweepRun[] }) {
  const { gpu_count, gpu_type, gpu_fraction, cpu_milli = 0, memory_mib } = array.resources;
  const gpus = !gpu_count
    ? ""
    : gpu_fraction && gpu_fraction < 1000
      ? `${percent(gpu_fraction / 1000)} of a GPU, `
      : gpu_type
        ? `${gpu_count} × ${gpuName(gpu_type)}, `
        : `${count(gpu_count, "GPU")}, `;
  const rate = rateOf(runs.flatMap(({ kind, task }) => (kind === "running" && task.latest_run) || []));
  const forecast = array.desired === "running" ? forecastOf(runs) : undefined;
  const fixed = (array.job_array?.sweep ?? []).filter(({ values }) => new Set(values).size === 1);
  const before = (
    <>
      <dt>Owner</dt>
      <dd>
        <Person user={array.owner} />
      </dd>
      {fixed.length > 0 && <dt>Constants</dt>}
      {fixed.length > 0 && <dd>{fixed.map(({ name, values }) => `${name}=${values[0]}`).join(", ")}</dd>}
      <dt>Per task</dt>
      <dd>
        {gpus}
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
        {!!forecast?.cost && `, about ${roughMoney(Math.min(array.budget_micro_usd ?? Infinity, array.cost_micro_usd + forecast.cost))} when finished`}
      </dd>
      {!!array.budget_micro_usd && <dt>Budget</dt>}
      {!!array.budget_micro_usd && <dd>{money(array.budget_micro_usd)}</dd>}
    </>
  );
  return <WhatRuns job={array} before={before} after={after} />;
}
