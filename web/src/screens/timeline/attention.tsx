// The home screen's "Needs attention" list: idle runs, broken GPUs, cluster warnings and runs that will end soon.
import { about } from "../../commands";
import { State } from "../../components/badges";
import { when } from "../../format";
import { canManage } from "../../me";
import type { LaneRun, Overview } from "../../model";
import { isMe } from "../../people";
import { href } from "../../router";
import { Advice, AttentionItem, DialogButton } from "./attention-item";
import { activeRuns, type ChartNode } from "./blocks";
import { Faults } from "./faults";
import { Name } from "./headline";
import { OthersIdle, OwnIdle } from "./idle-runs";

/** Returns a node's ongoing outages. An outage that's split over several blocks is returned once. */
function ongoingOutages({ blocks }: ChartNode) {
  const outages = blocks.flatMap((block) => (block.kind === "outage" ? [block.outage] : []));
  return [...new Set(outages)].filter(({ until }) => !until);
}

export function Attention({ hosts, status, now }: { hosts: ChartNode[]; status: Overview | undefined; now: number }) {
  // An idle span with no end is still going on.
  const idle = activeRuns(hosts)
    .map((run) => ({ run, spans: (run.idle ?? []).filter(({ until }) => !until) }))
    .filter(({ run, spans }) => spans.length > 0 && !run.hidden);
  const own = idle.filter(({ run }) => isMe(run.owner));
  const others = idle.filter(({ run }) => !isMe(run.owner));

  const faults = hosts.flatMap((host) => ongoingOutages(host).map((outage) => ({ host, outage })));

  return (
    <ul class="slips" aria-label="Needs attention">
      {own.length > 0 && <OwnIdle idle={own} now={now} />}
      <Faults faults={faults} status={status} now={now} />
      <EndingSoon status={status} runs={activeRuns(hosts)} now={now} />
      {own.length === 0 && others.length > 0 && <OthersIdle idle={others} now={now} />}
    </ul>
  );
}

/** Lists the runs that berth will stop soon, if the user can prevent it. Idle runs have an item of their own. */
function EndingSoon({ status, runs, now }: { status: Overview | undefined; runs: LaneRun[]; now: number }) {
  const ending = (status?.ending_soon ?? []).filter(({ instance, workspace, reason }) => {
    const run = runs.find((one) => instance && one.instance === instance);
    if (!run) return true;
    if (reason === "idle_timeout") return false;
    return isMe(run.owner) || canManage(workspace);
  });
  if (ending.length === 0) return null;

  const sentenceOf = ({ instance, name, ends_at }: (typeof ending)[number]) => (
    <>
      <Name to={instance && href(`instances/${instance}`)}>{name || "A run"}</Name> ends at {when(ends_at, now)}.
    </>
  );

  const details = (
    <DialogButton text="Details" title="Ending soon">
      <ul class="advice">
        {ending.map((one) => {
          const subject = { name: "", owner: "", ...one };
          return (
            <li key={one.instance ?? one.run}>
              <p>{sentenceOf(one)}</p>
              <Advice message={about(subject, one.message)} command={about(subject, one.command)} />
            </li>
          );
        })}
      </ul>
    </DialogButton>
  );

  const firstEnd = Math.min(...ending.map(({ ends_at }) => Date.parse(ends_at)));
  return (
    <AttentionItem sign={<State kind="stopped" label="Ending soon" />} action={details}>
      {ending.length === 1 ? (
        sentenceOf(ending[0])
      ) : (
        <>
          <b>{ending.length} runs</b> end soon, the first at {when(firstEnd, now)}.
        </>
      )}
    </AttentionItem>
  );
}
