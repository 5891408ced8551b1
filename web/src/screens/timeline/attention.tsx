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

/** Returns a node's ongoing outages. An outage on non-adjacent GPUs is drawn as several blocks, but returned once. */
function ongoingOutages({ blocks }: ChartNode) {
  const outages = blocks.flatMap((block) => (block.kind === "outage" ? [block.outage] : []));
  return [...new Set(outages)].filter(({ until }) => !until);
}

export function Attention({ nodes, status, now }: { nodes: ChartNode[]; status: Overview | undefined; now: number }) {
  // A run is idle right now if it has an idle span with no end time. Runs in other workspaces (hidden) are left out.
  const idle = activeRuns(nodes)
    .map((run) => ({ run, spans: (run.idle ?? []).filter(({ until }) => !until) }))
    .filter(({ run, spans }) => spans.length > 0 && !run.hidden);
  const own = idle.filter(({ run }) => isMe(run.owner));
  const others = idle.filter(({ run }) => !isMe(run.owner));

  const faults = nodes.flatMap((node) => ongoingOutages(node).map((outage) => ({ node, outage })));

  return (
    <ul class="slips" aria-label="Needs attention">
      {own.length > 0 && <OwnIdle idle={own} now={now} />}
      <Faults faults={faults} status={status} now={now} />
      <EndingSoon status={status} runs={activeRuns(nodes)} now={now} />
      {/* Other users' idle runs are only mentioned if the current user has none. */}
      {own.length === 0 && others.length > 0 && <OthersIdle idle={others} now={now} />}
    </ul>
  );
}

/** Lists the runs that berth will stop soon, if the user can prevent it. Idle runs have an item of their own. */
function EndingSoon({ status, runs, now }: { status: Overview | undefined; runs: LaneRun[]; now: number }) {
  const ending = (status?.ending_soon ?? []).filter(({ instance, workspace, reason }) => {
    const run = runs.find((candidate) => instance && candidate.instance === instance);
    if (!run) return true; // it isn't on the timeline, so there's no owner to check
    if (reason === "idle_timeout") return false;
    return isMe(run.owner) || canManage(workspace);
  });
  if (ending.length === 0) return null;
  const omitted = status?.ending_soon_omitted ?? 0;

  const sentenceOf = ({ instance, name, ends_at }: (typeof ending)[number]) => (
    <>
      <Name to={instance && href(`instances/${instance}`)}>{name || "A run"}</Name> ends at {when(ends_at, now)}.
    </>
  );

  const details = (
    <DialogButton text="Details" title="Ending soon">
      <ul class="advice">
        {ending.map((entry) => {
          // about() adds the run's workspace and owner to any commands in the text.
          const subject = { name: "", owner: "", ...entry };
          return (
            <li key={entry.instance ?? entry.run}>
              <p>{sentenceOf(entry)}</p>
              <Advice message={about(subject, entry.message)} command={about(subject, entry.command)} />
            </li>
          );
        })}
      </ul>
      {omitted > 0 && (
        <p class="soft">
          {omitted} more not shown. To list them, run <code>berth status --all</code>.
        </p>
      )}
    </DialogButton>
  );

  const firstEnd = Math.min(...ending.map(({ ends_at }) => Date.parse(ends_at)));
  return (
    <AttentionItem sign={<State kind="stopped" label="Ending soon" />} action={details}>
      {ending.length === 1 ? (
        sentenceOf(ending[0])
      ) : (
        <>
          <b>{omitted > 0 ? `At least ${ending.length}` : ending.length} runs</b> end soon, the first at {when(firstEnd, now)}.
        </>
      )}
    </AttentionItem>
  );
}
