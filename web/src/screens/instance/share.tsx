// The dialog that shares an instance's web apps or results with teammates, or transfers it to one of them.
import { useSignal } from "@preact/signals";
import { api, bodyOf, listAll } from "../../api";
import { Person } from "../../components/badges";
import { isLoopback } from "../../components/connect";
import { Action, Dialog } from "../../components/controls";
import { Command, CopyLine } from "../../components/copy";
import { Problem } from "../../components/placeholders";
import { Section } from "../../components/sections";
import { update } from "../../components/settings";
import { toast } from "../../components/toasts";
import { readInstance } from "../../data";
import { useResource } from "../../live";
import { findWorkspace, canManage } from "../../me";
import type { Instance, Member } from "../../model";
import { isMe } from "../../people";
import { instanceHref, navigate } from "../../router";
import { type Details, isNotebook } from "./details";

interface ShareProps {
  instance: Instance;
  /** Undefined for a sweep (a set of jobs with different parameters), which can only share its results. */
  details?: Details;
  onChange: () => Promise<void>;
  onClose: () => void;
}

const listMembers = (id: string) =>
  listAll<Member>((page) => api.GET("/berth/v1/workspaces/{id}/members", { params: { path: { id }, query: page } }));

export function Share({ instance, details, onChange, onClose }: ShareProps) {
  const members = useResource(() => listMembers(instance.workspace), [instance.workspace]);
  const otherMembers = members.value.value?.filter(({ user, role }) => role && user !== instance.owner) ?? [];
  const isAlone = members.value.value && !otherMembers.length;
  const canTransfer = otherMembers.length > 0 && details && canManage(instance.workspace);

  // Without a run, the ports are unknown, so assume that there's a web app.
  const hasWebApps = !details?.run || !!details.run.spec?.ports?.some(({ protocol }) => protocol?.startsWith("HTTP"));

  return (
    <Dialog title={`Share ${instance.name}`} onClose={onClose}>
      <div class="content share">
        <Problem of={members} />
        {isAlone && <p>No one else is in this workspace yet. Admins can add members on the Team page.</p>}
        {instance.kind === "job" && <ResultsAccess job={instance} onChange={onChange} />}
        {details && hasWebApps && (
          <Visitors instance={instance} details={details} others={otherMembers} onChange={onChange} />
        )}
        {details && !hasWebApps && <StatusLink instance={instance} />}
        {canTransfer && <TransferOwnership instance={instance} users={otherMembers.map(({ user }) => user)} />}
      </div>
    </Dialog>
  );
}

/** Offers a link to the instance's screen, for an instance that has no web app to share. */
function StatusLink({ instance }: { instance: Instance }) {
  return (
    <Section title="Share a link">
      <div class="stack">
        <p class="soft">
          {instance.name} doesn't serve a web app. With this link, workspace members can see its status, cost, and
          utilization
          {instance.results_access === "members" ? "." : ", but not its logs or files."}
        </p>
        <CopyLine text={location.origin + instanceHref(instance)} />
      </div>
    </Section>
  );
}

function ResultsAccess({ job, onChange }: { job: Instance; onChange: () => Promise<void> }) {
  const isShared = job.results_access === "members";
  const toggle = async () => {
    await update(job, { results_access: isShared ? "owner" : "members" });
    await onChange();
  };
  const readers = isShared ? "Everyone in the workspace" : "Only the owner and workspace admins";

  return (
    <Section title="Results access">
      <div class="buttons">
        <p class="soft">{readers} can read its results, metrics, and logs.</p>
        <Action run={toggle}>{isShared ? "Make results private" : "Share results with workspace"}</Action>
      </div>
    </Section>
  );
}

function UserChoice({ label, users, chosen }: { label: string; users: string[]; chosen: { value: string } }) {
  return (
    <select aria-label={label} value={chosen.value} onChange={(event) => (chosen.value = event.currentTarget.value)}>
      <option value="">Select a member</option>
      {users.map((user) => (
        <option key={user}>{user}</option>
      ))}
    </select>
  );
}

type VisitorsProps = Required<Omit<ShareProps, "onClose">> & { others: Member[] };

/** Lists who can open the instance's web apps, with buttons to grant and revoke access. */
function Visitors({ instance, details, others, onChange }: VisitorsProps) {
  const chosen = useSignal("");
  const visitors = instance.web_users ?? [];
  const noun = isNotebook(instance) ? "Notebook" : "Web app";

  // Applies the settings that edit returns for the current list of visitors. It fetches the instance again first, so
  // that a change made in another window isn't undone.
  const change = async (edit: (visitors: string[]) => Parameters<typeof update>[1]) => {
    const latest = (await readInstance(instance.id)) ?? instance;
    await update(latest, edit(latest.web_users ?? []), latest.modify_index);
    chosen.value = "";
    await onChange();
  };
  const grantChosen = () => change((users) => ({ web_users: [...users, chosen.value] }));
  const revoke = (user: string) => change((users) => ({ web_users: users.filter((other) => other !== user) }));
  const setAccess = (web_access: "owner" | "members") => change(() => ({ web_access }));

  const candidates = others.map(({ user }) => user).filter((user) => !visitors.includes(user));
  const isOpenToAll = instance.web_access === "members" || instance.web_access === "public";
  const everybody = `Everyone in ${findWorkspace(instance.workspace)?.slug ?? "the workspace"}`;

  return (
    <Section title={`${noun} access`}>
      <ul>
        <li>
          <Person user={instance.owner} /> <span class="soft">and workspace admins</span>
        </li>
        {visitors.map((user) => (
          <li key={user}>
            <Person user={user} />
            <Action small run={() => revoke(user)}>
              Revoke
            </Action>
          </li>
        ))}
        {isOpenToAll && (
          <li>
            <span>{instance.web_access === "public" ? "Anyone with the URL (no sign-in)" : everybody}</span>
            <Action small run={() => setAccess("owner")}>
              Revoke
            </Action>
          </li>
        )}
      </ul>
      <div class="stack">
        {!isOpenToAll && others.length > 0 && (
          <div class="buttons">
            <UserChoice label="Member to share with" users={candidates} chosen={chosen} />
            <Action kind="primary" disabled={!chosen.value} run={grantChosen}>
              Grant access
            </Action>
            <Action run={() => setAccess("members")}>Share with workspace</Action>
          </div>
        )}
        <p class="soft">
          {instance.service
            ? "Anyone with access can use the service's whole API, even to change or delete its data."
            : "Anyone with access to a notebook can run code in it and read its files and secrets."}{" "}
          Revoking access takes effect immediately, but doesn't undo their changes.
        </p>
        <Addresses instance={instance} details={details} />
      </div>
    </Section>
  );
}

/** Shows the URLs of the instance's web apps, or explains why there are none yet. */
function Addresses({ instance, details }: { instance: Instance; details: Details }) {
  const urls = details.endpoints.flatMap(({ web_app_url }) => web_app_url || []);
  if (instance.status !== "RUNNING") return <p>The URL will appear here once {instance.name} is running.</p>;
  if (!urls.length) {
    return <p>Web apps aren't reachable from other machines yet. Ask an operator to set up a domain for them.</p>;
  }

  const { hostname, port } = new URL(urls[0]);
  return (
    <>
      <p>Share this URL. Teammates sign in with their own key.</p>
      {urls.map((url) => (
        <CopyLine key={url} text={url} />
      ))}
      {isLoopback(hostname) && (
        <small>
          To open this URL on another machine, first run this on that machine (HOST is the node running berthd):{" "}
          <Command text={`ssh -N -L ${port}:127.0.0.1:${port} HOST`} />
        </small>
      )}
    </>
  );
}

const pollIntervalMs = 500;

/** How long to wait for a run to end after its grace period. */
const extraStopSeconds = 180;

const hasEnded = (instance: Instance | undefined) => !instance?.latest_run || !!instance.latest_run.ended_at;

/**
 * Stops the instance, waits for its run to end, and transfers it. If the wait times out, the transfer is attempted
 * anyway, so that the user sees the server's reason for rejecting it.
 */
async function stopAndTransfer(instance: Instance, to: string, deleteLogins: boolean) {
  const params = { path: { id: instance.id } };
  if (!hasEnded(instance)) await bodyOf(api.POST("/berth/v1/instances/{id}/stop", { params }));

  const deadline = Date.now() + ((instance.stop_grace_seconds ?? 0) + extraStopSeconds) * 1000;
  for (;;) {
    const latest = await readInstance(instance.id);
    if (hasEnded(latest) || Date.now() >= deadline) break;
    await new Promise((resolve) => setTimeout(resolve, pollIntervalMs));
  }

  const body = { to, delete_logins: deleteLogins };
  const transferred = await bodyOf(api.POST("/berth/v1/instances/{id}/transfer", { params, body }));
  toast(`Transferred ${instance.name} to ${to}`);

  // Follow the instance to its new URL, unless the user has gone to another screen in the meantime.
  const isStillShown = location.pathname.match(`/(${instance.id}|${instance.name})$`);
  if (isStillShown) {
    navigate(`${instance.kind === "job" ? "jobs" : "instances"}/${transferred.id}`, { replace: true });
  }
}

function TransferOwnership({ instance, users }: { instance: Instance; users: string[] }) {
  const to = useSignal("");
  const deleteLogins = useSignal(false);
  const isActive = !hasEnded(instance);

  return (
    <Section title="Transfer ownership" class="rule">
      <div class="stack">
        <div class="buttons">
          <UserChoice label="New owner" users={users} chosen={to} />
          {to.value && (
            <Action kind="danger" run={() => stopAndTransfer(instance, to.value, deleteLogins.value)}>
              {isActive ? "Stop and transfer" : "Transfer"} to {to.value}
            </Action>
          )}
        </div>
        <label>
          <input
            type="checkbox"
            name="delete-logins"
            checked={deleteLogins.value}
            onChange={(event) => (deleteLogins.value = event.currentTarget.checked)}
          />{" "}
          Delete logins and history, such as ~/.ssh (<code>--delete-logins</code>)
        </label>
        <p class="soft">
          This stops {instance.name} and transfers it with its image and files. Unless you delete them, hidden files
          that may hold logins block the transfer, and are listed.{" "}
          {to.value || "The new owner"} pays for future runs. Secrets, logs, older backups, and past costs stay
          with{" "}
          {isMe(instance.owner) ? "you" : instance.owner}.
        </p>
      </div>
    </Section>
  );
}
