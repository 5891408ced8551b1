// The Team screen: a workspace's members, secrets, API keys, SSH keys and audit log.
import { useSignal } from "@preact/signals";
import type { ComponentType } from "preact";
import { workspaceOption } from "../commands";
import { Command } from "../components/copy";
import { Skeleton } from "../components/placeholders";
import { Head } from "../components/sections";
import { canManage, canManageCluster, me, openWorkspaces } from "../me";
import type { OwnWorkspace } from "../model";
import { query } from "../router";
import { AddPerson } from "./people/add";
import { Audit } from "./people/audit";
import { Keys } from "./people/keys";
import { Members } from "./people/members";
import { NewWorkspace } from "./people/newworkspace";
import { Secrets } from "./people/secrets";
import { SshKeys } from "./people/sshkeys";
import { type Team, TeamSentence, teamTitle, useTeam } from "./people/team";
import { chosenWorkspace, NoWorkspace, WorkspaceChoice } from "./workspaces";

interface Tab {
  name: string;
  title: string;
  view: ComponentType<{ workspace: OwnWorkspace; team: Team }>;
  /** Returns the CLI command that lists the same thing. */
  command: (workspace: OwnWorkspace) => string;
  isHidden?: () => boolean;
}

/** Builds a Tab's command function from a subcommand. The command includes the workspace flag if one is needed. */
function inWorkspace(verb: string) {
  return (workspace: OwnWorkspace) => `berth ${verb} ${workspaceOption(workspace.id)}`.trim();
}

const tabs: Tab[] = [
  { name: "members", title: "Members", view: Members, command: inWorkspace("member ls") },
  { name: "secrets", title: "Secrets", view: Secrets, command: inWorkspace("secret ls") },
  { name: "keys", title: "API keys", view: Keys, command: () => "berth key ls" },
  { name: "ssh", title: "SSH keys", view: SshKeys, command: inWorkspace("ssh-key ls") },
  {
    name: "audit",
    title: "Audit log",
    view: Audit,
    command: () => "berth admin audit",
    isHidden: () => !openWorkspaces().some(({ role }) => role !== "member"),
  },
];

export function People() {
  const workspaces = openWorkspaces();
  if (!me.value) return <Head title="Team" sentence={<Skeleton width={280} />} />;

  const workspace = chosenWorkspace() ?? workspaces.find((candidate) => candidate.default) ?? workspaces[0];
  return workspace ? <Workspace workspace={workspace} /> : <NoWorkspace title="Team" />;
}

function Workspace({ workspace }: { workspace: OwnWorkspace }) {
  const dialog = useSignal<"" | "person" | "workspace">("");
  const team = useTeam(workspace.id);
  const close = () => (dialog.value = "");

  const shown = tabs.filter((tab) => !tab.isHidden?.());
  const current = shown.find(({ name }) => name === query("tab")) ?? shown[0];

  return (
    <>
      <Head title={teamTitle(team, workspace)} sentence={<TeamSentence team={team} />}>
        <WorkspaceChoice workspace={workspace} />
        {canManageCluster() && (
          <button type="button" onClick={() => (dialog.value = "workspace")}>
            New workspace
          </button>
        )}
        {canManage(workspace.id) && (
          <button type="button" class="primary" onClick={() => (dialog.value = "person")}>
            Add member
          </button>
        )}
      </Head>
      <div class="tabs people-tabs">
        <nav aria-label="Team sections">
          {shown.map((tab) => (
            <a
              key={tab.name}
              href={`?${new URLSearchParams({ workspace: workspace.slug, tab: tab.name })}`}
              aria-current={tab === current ? "page" : undefined}
            >
              {tab.title}
            </a>
          ))}
        </nav>
        <span class="hide">
          <Command text={current.command(workspace)} />
        </span>
      </div>
      <div class="people-tab">
        <current.view key={workspace.id} workspace={workspace} team={team} />
      </div>
      {dialog.value === "person" && <AddPerson workspace={workspace} onClose={close} />}
      {dialog.value === "workspace" && <NewWorkspace onClose={close} />}
    </>
  );
}
