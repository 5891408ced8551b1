// The summary at the top of a sweep's screen. A sweep is a job array with one task for each combination of parameter
// values. A run is a task together with its metrics, and the goal is the metric that the runs are ranked by.
import { Fragment } from "preact";
import { NotifyMe } from "../../components/notify";
import { count, listOf, when } from "../../format";
import { groupBy } from "../../lists";
import { now } from "../../live";
import type { Instance } from "../../model";
import { isMe } from "../../people";
import { instanceHref } from "../../router";
import { sentence } from "../instance/events";
import { isLive } from "../job/data";
import { formatNumber, titleOf } from "../job/metrics";
import { ResumeLink } from "../job/resume-link";
import { forecastOf, titleOfBest, type SweepRun } from "./runs";
import type { SweepView } from "./view";

const maxParametersInSentence = 4;

/** Says which run is the best and how far along the sweep is. */
export function Sentence({ array, view: { runs, best, goal, parameters } }: { array: Instance; view: SweepView }) {
  const { waiting } = array.job_array!.counts;
  const forecast = array.desired === "running" ? forecastOf(runs) : undefined;
  const cause = causeOf(array);

  // The best run's parameters read like "with lr 0.1, seed 2 and depth 4".
  const shown = parameters.slice(0, maxParametersInSentence);
  const separator = (at: number) => {
    if (at === 0) return " with";
    return at === shown.length - 1 ? " and" : ",";
  };

  // While a live sweep can report its best run and what's still to come, the count of finished tasks is left out.
  const saysWhatIsToCome = waiting > 0 || !!forecast;
  const omitsProgress = !!best && isLive(array) && saysWhatIsToCome;

  return (
    <>
      {best && (
        <>
          {titleOfBest(runs, isLive(array))}: {titleOf(goal.name)} <b>{formatNumber(best.value!)}</b>
          {shown.map(({ name }, at) => (
            <Fragment key={name}>
              {separator(at)} {titleOf(name)} <b>{best.values[name]}</b>
            </Fragment>
          ))}{" "}
          in <a href={instanceHref(best.task)}>task {best.number}</a>.{" "}
        </>
      )}
      {!omitsProgress && `${progressOf(array)}. `}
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

/** Says how many tasks have succeeded, failed and been canceled. */
function progressOf(array: Instance): string {
  const { total, succeeded, failed, cancelled } = array.job_array!.counts;
  if (succeeded === total) return total === 1 ? "The task succeeded" : `All ${count(total, "task")} succeeded`;

  const others: string[] = [];
  if (failed) others.push(`${failed} failed`);
  if (cancelled) others.push(`${cancelled} canceled`);

  const progress = `${succeeded} of ${count(total, "task")} succeeded`;
  return others.length ? `${progress}, ${listOf(others)}` : progress;
}

/** Returns the reason why no task is running. Returns "" if one is running, or if the task counts make it obvious. */
function causeOf({ cause = "", reason, job_array }: Instance): string {
  const isRunning = job_array!.counts.running > 0;
  const isExplainedByCounts = ["exited", "jobs_failed"].includes(reason);
  if (isRunning || isExplainedByCounts) return "";
  return cause;
}

const maxProblems = 3;
const maxNamedTasks = 3;

/** Explains why metrics are missing, with one line for each cause. */
export function Problems({ runs }: { runs: SweepRun[] }) {
  const withProblems = runs.filter(({ problem }) => problem);
  const byProblem = groupBy(withProblems, ({ problem }) => problem);

  return (
    <>
      {[...byProblem].slice(0, maxProblems).map(([problem, affected]) => (
        <p key={problem} class="warn">
          {nameTasks(affected)}: {problem}.
        </p>
      ))}
      {byProblem.size > maxProblems && <p class="warn">And {byProblem.size - maxProblems} more.</p>}
    </>
  );
}

/** Says which tasks started their training over after a restart. */
export function StartOvers({ runs }: { runs: SweepRun[] }) {
  const affected = runs.filter(({ startedOverAfter }) => startedOverAfter);
  if (!affected.length) return null;

  const after = affected.length === 1 ? affected[0].startedOverAfter : "a restart";
  return (
    <p class="warn">
      {nameTasks(affected)}: training started over after {after}. <ResumeLink />
    </p>
  );
}

/** Lists tasks by number, or just counts them if there are many. */
function nameTasks(runs: SweepRun[]): string {
  if (runs.length > maxNamedTasks) return count(runs.length, "task");

  const numbers = listOf(runs.map(({ number }) => String(number)));
  return runs.length === 1 ? `Task ${numbers}` : `Tasks ${numbers}`;
}
