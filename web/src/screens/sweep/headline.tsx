// The sentences at the top of the screen of a sweep. A sweep is an array with one task for each combination of
// parameter values.
import { Fragment } from "preact";
import { NotifyMe } from "../../components/notify";
import { count, listOf, when } from "../../format";
import { now } from "../../live";
import type { Instance } from "../../model";
import { isMe } from "../../people";
import { instanceHref } from "../../router";
import { sentence } from "../instance/events";
import { isLive } from "../job/data";
import { formatNumber, titleOf } from "../job/metrics";
import { forecastOf, titleOfBest, type SweepRun } from "./runs";
import type { SweepView } from "./view";

/** Says which run is the best, and how the sweep goes on. */
export function Sentence({ array, view: { runs, best, goal, parameters } }: { array: Instance; view: SweepView }) {
  const { total, succeeded, failed, cancelled, waiting } = array.job_array!.counts;
  const forecast = array.desired === "running" ? forecastOf(runs) : undefined;
  const shown = parameters.slice(0, 4);
  const cause = causeOf(array);
  const ended = listOf(
    [failed && `${failed} failed`, cancelled && `${cancelled} canceled`].filter(
      (text) => text !== 0,
    ) as string[],
  );
  const progress =
    succeeded === total
      ? `${total === 1 ? "The task" : `All ${count(total, "task")}`} succeeded`
      : `${succeeded} of ${count(total, "task")} succeeded${ended && `, ${ended}`}`;
  return (
    <>
      {best && (
        <>
          {titleOfBest(runs, isLive(array))}: {titleOf(goal.name)} <b>{formatNumber(best.value!)}</b>
          {shown.map(({ name }, at) => (
            <Fragment key={name}>
              {at === 0 ? " with" : at === shown.length - 1 ? " and" : ","} {titleOf(name)} <b>{best.values[name]}</b>
            </Fragment>
          ))}{" "}
          in <a href={instanceHref(best.task)}>task {best.number}</a>.{" "}
        </>
      )}
      {(!best || !isLive(array) || (!waiting && !forecast)) && `${progress}. `}
      {waiting > 0 && `${count(waiting, "task")} pending. `}
      {forecast && (
        <>
          Expected to finish around <b>{when(now.value + forecast.time)}</b>.{" "}
        </>
      )}
      {cause && `${sentence(cause, array)} `}
      {isMe(array.owner) && isLive(array) && <NotifyMe />}
    </>
  );
}

/** Returns why no run runs, if the counts of the runs don't explain it. */
function causeOf({ cause = "", reason, job_array }: Instance): string {
  if (job_array!.counts.running || ["exited", "jobs_failed"].includes(reason)) return "";
  return cause;
}

/** Says why metrics are missing, once for each cause. */
export function Problems({ runs }: { runs: SweepRun[] }) {
  const causes = new Map<string, SweepRun[]>();
  for (const run of runs) if (run.problem) causes.set(run.problem, [...(causes.get(run.problem) ?? []).slice(0, 3), run]);
  return (
    <>
      {[...causes].slice(0, 3).map(([problem, some]) => (
        <p key={problem} class="warn">
          {some.length > 3
            ? count(runs.filter((run) => run.problem === problem).length, "task")
            : `${some.length === 1 ? "Task" : "Tasks"} ${listOf(some.map(({ number }) => String(number)))}`}
          : {problem}.
        </p>
      ))}
    </>
  );
}
