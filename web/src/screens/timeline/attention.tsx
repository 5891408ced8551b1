// What needs a person: idle runs, broken GPUs, the warnings of the cluster, and runs that end soon.
import { about } from "../../commands";
import { State } from "../../components/badges";
import { when } from "../../format";
import { mayManage } from "../../me";
import type { LaneRun, Overview } from "../../model";
import { isMe } from "../../people";
import { href } from "../../router";
import { Advice, AttentionItem, DialogButton } from "./attention-item";
import { activeRuns, type Host } from "./blocks";
import { Faults } from "./faults";
import { Name } from "./headline";
import { OthersIdle, OwnIdle } from "./idle-runs";

export function Attention({ hosts, status, now }: { hosts: Host[]; status: Overview | undefined; now: number }) {
  const idle = activeRuns(hosts)
    .map((run) => ({ run, spans: (run.idle ?? []).filter(({ until }) => !until) }))
    .filter(({ run, spans }) => spans.length > 0 && !run.hidden);
  const own = idle.filter(({ run }) => isMe(run.owner));
  const others = idle.filter(({ run }) => !isMe(run.owner));
  const faults = hosts.flatMap((host) =>
    [...new Set(host.blocks.flatMap((block) => (block.kind === "outage" && !block.outage.until ? [block.outage] : [])))].map((outage) => ({
      host,
      outage,
    })),
  );
  return (
    <ul class="slips" aria-label="Needs attention">
      {own.length > 0 && <OwnIdle idle={own} now={now} />}
      <Faults faults={faults} status={status} now={now} />
      <EndingSoon status={status} runs={activeRuns(hosts)} now={now} />
      {own.length === 0 && others.length > 0 && <OthersIdle idle={others} now={now} />}
    </ul>
  );
}

/** The runs that berth will end soon, if the user can prevent that. Idle runs have their own sentence. */
function EndingSoon({ status, runs, now }: { status: Overview | undefined; runs: LaneRun[]; now: number }) {
  const ending = (status?.ending_soon ?? []).filter(({ instance, workspace, reason }) => {
    const run = runs.find((one) => instance && one.instance === instance);
    return !run || (reason !== "idle_timeout" && (isMe(run.owner) || mayManage(workspace)));
  });
  if (ending.length === 0) return null;
  const ends = ({ instance, name, ends_at }: (typeof ending)[number]) => (
    <>
      <Name to={instance && href(`instances/${instance}`)}>{name || "A run"}</Name> ends at {when(ends_at, now)}.
    </>
  );
  const details = (
    <DialogButton text="Details" title="Ending soon">
      <ul class="advice">
        {ending.map((one) => (
          <li key={one.instance ?? one.run}>
            <p>{ends(one)}</p>
            <Advice message={about({ name: "", owner: "", ...one }, one.message)} command={about({ name: "", owner: "", ...one }, one.command)} />
          </li>
        ))}
      </ul>
    </DialogButton>
  );
  return (
    <AttentionItem sign={<State kind="stopped" label="Ending soon" />} action={details}>
      {ending.length === 1 ? (
        ends(ending[0])
      ) : (
        <>
          <b>{ending.length} runs</b> end soon, the first at {when(Math.min(...ending.map(({ ends_at }) => Date.parse(ends_at))), now)}.
        </>
      )}
    </AttentionItem>
  );
}
