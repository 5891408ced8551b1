// The warnings and advice below an instance's headline. The server suggests two kinds of commands. A remedy gives the
// instance more of a resource that it ran out of, and a fix prevents an upcoming stop.
import { about, berth } from "../../commands";
import { Command } from "../../components/copy";
import { GiveMore } from "../../components/lifecycle";
import { Retention } from "../../components/retention";
import { Fix, isBudget, borrowedText } from "../../components/status";
import { cores, inLocalTime, listOf, percent, size, span, when } from "../../format";
import { canChange } from "../../me";
import type { Instance, QueueEntry } from "../../model";
import { clause, sentence } from "./events";
import { ContinueElsewhere } from "./restore";

/** The status reasons that the headline fully explains. A running instance with any other reason gets a warning. */
const usualReasons = ["running", "stopping", "node_unreachable"];

/** Warnings with these reasons aren't listed, because the headline already announces them. */
const headlineWarnings = ["idle_timeout", "max_duration", "lifetime"];

interface RemarksProps {
  instance: Instance;
  queue?: QueueEntry;
  onChange: () => void;
}

/** Lists the warnings, notices and suggested commands that the headline doesn't cover. */
export function Remarks({ instance, queue, onChange }: RemarksProps) {
  const { price, remedy, warnings = [] } = instance;
  const listedWarnings = warnings?.filter(({ reason }) => !headlineWarnings.includes(reason)) ?? [];
  const hasBudgetWarning = listedWarnings.some(({ reason }) => isBudget(reason));

  const isUnusual = !usualReasons.includes(instance.reason) || instance.latest_run?.has_program_error;
  const hasProblem = instance.status === "RUNNING" && !instance.job_array && isUnusual;

  return (
    <div class="remarks">
      {hasProblem && <p class="warn">{sentence(instance.cause ?? instance.message, instance)}</p>}
      {instance.status === "PENDING" && instance.advice && (
        <p class="soft">{inLocalTime(about(instance, instance.advice))}</p>
      )}
      <ContinueElsewhere instance={instance} />
      {remedy && canChange(instance) && (
        <div class="buttons">
          <GiveMore instance={instance} onChange={onChange} /> <Command text={about(instance, remedy.command)} />
        </div>
      )}
      {/* A message that has a command already says how to keep the instance running, so it needs no Fix. */}
      {listedWarnings.map(({ reason, message, command, ends_at, fix }) => (
        <p key={reason} class="warn">
          Stops at {when(ends_at)}: {clause(message, instance)} {!command && <Fix instance={instance} fix={fix} />}
        </p>
      ))}
      {price?.paid_until && !hasBudgetWarning && (
        <p>
          At this rate, {price.budget} runs out around {when(price.paid_until)}.{" "}
          <Fix instance={instance} fix={price.fix} />
        </p>
      )}
      {price?.note && <p>{sentence(price.note, instance)}</p>}
      {/* in_the_way says who is waiting for this run's resources. */}
      {instance.in_the_way && <p class="warn">{sentence(instance.in_the_way, instance)}</p>}
      {instance.pinned_image?.command && (
        <p class={instance.pinned_image.is_withdrawn ? "warn" : undefined}>
          {sentence(instance.pinned_image.notice ?? "", instance)}{" "}
          <Command text={about(instance, instance.pinned_image.command)} />
        </p>
      )}
      {/* A run that has borrowed its resources can be preempted. */}
      {instance.borrowed && !listedWarnings.length && <p>{borrowedText}</p>}
      <NextStart instance={instance} />
      <Retention instance={instance} onChange={onChange} />
      {queue?.position && <Obstacles instance={instance} queue={queue} />}
    </div>
  );
}

const maxListedBlockers = 4;

/** Describes each active run that must finish before the queued run can start. */
function describeBlockers(queue: QueueEntry): string[] {
  const runs = (queue.in_the_way ?? []).map(({ name, owner, holds, node, ends_by }) => {
    const run = name ? `${owner}'s ${name}` : "a run in another workspace";
    const end = ends_by ? `until ${when(ends_by)}` : "no end time";
    return `${run} (${holds} on ${node}, ${end})`;
  });
  if (runs.length <= maxListedBlockers) return runs;

  // Use the last list item to say how many runs were left out.
  const listed = runs.slice(0, maxListedBlockers - 1);
  return [...listed, `${runs.length - listed.length} more runs`];
}

/** Lists the runs that block a queued run, and the changes that would let it start sooner. */
function Obstacles({ instance, queue }: { instance: Instance; queue: QueueEntry }) {
  const blockers = describeBlockers(queue);

  // If the run is a task in a job array, the suggested command must name the whole array.
  const target = { ...instance, name: queue.array ?? instance.name };

  return (
    <>
      {blockers.length > 0 && <p>Blocked by {listOf(blockers)}.</p>}
      {canChange(instance) &&
        queue.advice?.map(({ flags, starts_at }) => (
          <p key={flags}>
            To start {starts_at ? `around ${when(starts_at)}` : "now"}:{" "}
            <Command text={berth("set", target, flags)} />
          </p>
        ))}
    </>
  );
}

const seconds = (count: number) => (count ? span(count * 1000) : "none");

/** Formatters for the settings that have a unit, keyed by CLI flag. */
const formats: Record<string, (value: number) => string> = {
  memory: size,
  storage: size,
  "gpu-memory": size,
  "shm-size": size,
  cpus: cores,
  "gpu-fraction": (milli) => percent(milli / 1000),
  "max-duration": seconds,
  "idle-timeout": seconds,
  "stop-grace": seconds,
};

function formatSetting(flag: string, value: unknown): string {
  if (typeof value === "number" && formats[flag]) return formats[flag](value);
  return String(value ?? "") || "none";
}

/** Lists the changed settings that won't take effect until the next start. */
function NextStart({ instance }: { instance: Instance }) {
  if (!instance.next_start?.length) return null;

  const changes = instance.next_start.map(({ flag, item, has, wants }) => {
    if (item) return `${flag} ${item}`;
    return `${flag} ${formatSetting(flag, has)} → ${formatSetting(flag, wants)}`;
  });

  // A gang is a group of jobs that start and stop together. Nothing else has a size.
  const isGang = !!instance.size;
  const restart = isGang ? "Restart the gang to apply them." : "Restart to apply them. Files are kept.";
  const hasEnded = instance.status !== "RUNNING" && instance.status !== "PENDING";
  const advice = hasEnded ? "They apply at the next start." : restart;

  return (
    <p role="status">
      Pending changes: <span class="mono">{changes.join(", ")}</span>. {canChange(instance) && advice}
    </p>
  );
}
