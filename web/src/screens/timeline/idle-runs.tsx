// The "Needs attention" items for runs that are holding GPUs without using them.
import { LiveAmount } from "../../components/amount";
import { Action } from "../../components/controls";
import { releaseIdle } from "../../components/stop";
import { readInstance } from "../../data";
import { count, hourly, when } from "../../format";
import { sumOf } from "../../lists";
import { me } from "../../me";
import type { IdleSpan, LaneRun } from "../../model";
import { isMe } from "../../people";
import { AttentionItem, countGpus, DialogButton } from "./attention-item";
import { Name } from "./headline";
import { runHref } from "./words";

interface IdleRun {
  run: LaneRun;
  /** The run's ongoing idle periods. Each covers some or all of its GPUs. */
  spans: IdleSpan[];
}

/** With more idle runs than this, they're combined into a single item with a dialog. */
const maxSeparateItems = 2;

/** Lists the current user's idle runs, with buttons to stop them. */
export function OwnIdle({ idle, now }: { idle: IdleRun[]; now: number }) {
  const items = idle.map((idleRun) => (
    <AttentionItem key={idleRun.run.run} sign={idleSign} action={stopButton(idleRun)}>
      <IdleSince idle={idleRun} now={now} />
      <IdleCost idle={[idleRun]} now={now} />
    </AttentionItem>
  ));
  if (idle.length <= maxSeparateItems) return <>{items}</>;

  const details = (
    <DialogButton text="Review…" title="Your idle runs">
      <ul class="slips">{items}</ul>
    </DialogButton>
  );
  return (
    <AttentionItem sign={idleSign} action={details}>
      <b>{idle.length} of your runs</b> are idle.
      <IdleCost idle={idle} now={now} />
    </AttentionItem>
  );
}

/** Summarizes other users' idle runs in a single item. */
export function OthersIdle({ idle, now }: { idle: IdleRun[]; now: number }) {
  const spans = idle.flatMap(({ spans }) => spans);
  const rate = sumOf(spans, (span) => span.rate_micro_usd_per_hour);

  return (
    <AttentionItem sign={idleSign}>
      {idle.length === 1 ? (
        <>
          <IdleSince idle={idle[0]} now={now} />
          <IdleCost idle={idle} now={now} />
        </>
      ) : (
        <>
          <b>{count(countGpus(spans), "GPU")} idle</b> in {idle.length} runs{rate > 0 && `, costing ${hourly(rate)}`}.
        </>
      )}
    </AttentionItem>
  );
}

const idleSign = <i class="swatch idle" />;

/** Shows what the idle time has cost so far, as an amount that keeps counting up. */
function IdleCost({ idle, now }: { idle: IdleRun[]; now: number }) {
  const spans = idle.flatMap(({ spans }) => spans);
  const rate = sumOf(spans, (span) => span.rate_micro_usd_per_hour);
  if (!rate) return null;

  return (
    <>
      {" "}
      Idle cost so far:{" "}
      <b>
        <LiveAmount
          key={spans.map(({ from }) => from).join()}
          micro={sumOf(spans, (span) => span.cost_micro_usd)}
          perHour={rate}
          at={new Date(now).toISOString()}
        />
      </b>
      .
    </>
  );
}

function IdleSince({ idle: { run, spans }, now }: { idle: IdleRun; now: number }) {
  const name = (
    <>
      <Name to={runHref(run)}>{run.name}</Name>
      {!isMe(run.owner) && ` (${run.owner})`}
    </>
  );
  const idleGpus = countGpus(spans);
  const latestStart = Math.max(...spans.map(({ from }) => Date.parse(from)));
  const since = when(latestStart, now);

  return idleGpus < run.gpus.length ? (
    <>
      {name} hasn't used {idleGpus} of its {run.gpus.length} GPUs since {since}.
    </>
  ) : (
    <>
      {name} has been idle since {since}.
    </>
  );
}

/** Returns a button that frees an idle run's GPUs. There's no button if some of them are still busy. */
function stopButton({ run, spans }: IdleRun) {
  const isReadOnly = !me.value || me.value.read_only;
  const hasBusyGpus = countGpus(spans) < run.gpus.length;
  if (isReadOnly || hasBusyGpus || !run.instance) return undefined;

  const stop = async () => {
    const instance = await readInstance(run.instance!);
    if (instance) await releaseIdle(instance);
  };

  return (
    <Action key={run.run} small run={stop}>
      {run.service ? "Sleep" : "Stop"}
    </Action>
  );
}
