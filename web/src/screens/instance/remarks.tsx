// The warnings and the advice below the headline of an instance. The server suggests two kinds of commands: a remedy gives the instance
// more of a resource that was too small, and a fix prevents an end that is near.
import { about, berth } from "../../commands";
import { Command } from "../../components/copy";
import { GiveMore } from "../../components/lifecycle";
import { Retention } from "../../components/retention";
import { Fix, isBudget, borrowedText } from "../../components/status";
import { cores, listOf, percent, size, span, when } from "../../format";
import { mayChange } from "../../me";
import type { Instance, QueueEntry } from "../../model";
import { clause, sentence } from "./events";
import { ContinueElsewhere } from "./restore";

/** Reasons of a running instance about which the sentence says all. */
const usualReasons = ["running", "stopping", "node_unreachable"];

interface RemarksProps {
  instance: Instance;
  queue?: QueueEntry;
  onChange: () => void;
}

/** What the user should know or can do, beyond the sentence. */
export function Remarks({ instance, queue, onChange }: RemarksProps) {
  const { price, remedy, warnings = [] } = instance;
  const told = warnings?.filter(({ reason }) => !["idle_timeout", "max_duration", "lifetime"].includes(reason)) ?? [];
  const hasProblem =
    instance.status === "RUNNING" &&
    !instance.job_array &&
    (!usualReasons.includes(instance.reason) || instance.latest_run?.has_program_error);
  return (
    <div class="remarks">
      {hasProblem && <p class="warn">{sentence(instance.cause ?? instance.message, instance)}</p>}
      {instance.status === "PENDING" && instance.advice && <p class="soft">{about(instance, instance.advice)}</p>}
      <ContinueElsewhere instance={instance} />
      {remedy && mayChange(instance) && (
        <div class="buttons">
          <GiveMore instance={instance} onChange={onChange} /> <Command text={about(instance, remedy.command)} />
        </div>
      )}
      {told.map(({ reason, message, command, ends_at, fix }) => (
        <p key={reason} class="warn">
          Stops at {when(ends_at)}: {clause(message, instance)} {!command && <Fix instance={instance} fix={fix} />}
        </p>
      ))}
      {price?.paid_until && !told.some(({ reason }) => isBudget(reason)) && (
        <p>
          At this rate, {price.budget} runs out around {when(price.paid_until)}. <Fix instance={instance} fix={price.fix} />
        </p>
      )}
      {price?.note && <p>{sentence(price.note, instance)}</p>}
      {instance.in_the_way && <p class="warn">{sentence(instance.in_the_way, instance)}</p>}
      {instance.pinned_image?.command && (
        <p class={instance.pinned_image.is_withdrawn ? "warn" : undefined}>
          {sentence(instance.pinned_image.notice ?? "", instance)} <Command text={about(instance, instance.pinned_image.command)} />
        </p>
      )}
      {instance.borrowed && !told.length && <p>{borrowedText}</p>}
      <NextStart instance={instance} />
      <Retention instance={instance} onChange={onChange} />
      {queue?.position && <Obstacles instance={instance} queue={queue} />}
    </div>
  );
}

/** The runs that must end before a waiting run, and what would help. */
function Obstacles({ instance, queue }: { instance: Instance; queue: QueueEntry }) {
  const changed = { ...instance, name: queue.array ?? instance.name };
  const runs =
    queue.in_the_way?.map(
      ({ name, owner, holds, node, ends_by }) =>
        `${name ? `${owner}'s ${name}` : "a run in another workspace"} (${holds} on ${node}, ${ends_by ? `until ${when(ends_by)}` : "no end time"})`,
    ) ?? [];
  return (
    <>
      {runs.length > 0 && <p>Blocked by {listOf(runs.length > 4 ? [...runs.slice(0, 3), `${runs.length - 3} more runs`] : runs)}.</p>}
      {mayChange(instance) &&
        queue.advice?.map(({ flags, starts_at }) => (
          <p key={flags}>
            To start {starts_at ? `around ${when(starts_at)}` : "now"}:{" "}
            <Command text={berth("set", changed, flags)} />
          </p>
        ))}
    </>
  );
}

const seconds = (count: number) => (count ? span(count * 1000) : "none");

/** The formats of the settings with a unit, by flag. */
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

/** The settings that the active run doesn't have yet. */
function NextStart({ instance }: { instance: Instance }) {
  if (!instance.next_start?.length) return null;
  const changes = instance.next_start.map(({ flag, item, has, wants }) => {
    const text = (value: unknown) => (typeof value === "number" && formats[flag] ? formats[flag](value) : String(value ?? "") || "none");
    return item ? `${flag} ${item}` : `${flag} ${text(has)} → ${text(wants)}`;
  });
  return (
    <p role="status">
      Pending changes: <span class="mono">{changes.join(", ")}</span>.{" "}
      {mayChange(instance) &&
        (instance.size ? "Restart the gang to apply them." : "Restart to apply them. Files are kept.")}
    </p>
  );
}
