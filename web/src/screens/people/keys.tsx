// The API keys tab, where users create, rotate and revoke keys.
import { useSignal } from "@preact/signals";
import { api, bodyOf, listAll } from "../../api";
import { Person } from "../../components/badges";
import { Confirm } from "../../components/confirm";
import { Action, Dialog, Field } from "../../components/controls";
import { Copy } from "../../components/copy";
import { Empty, Problem } from "../../components/placeholders";
import { Time } from "../../components/time";
import { eventsOf, now, useResource } from "../../live";
import { canManage, me } from "../../me";
import type { IssuedKey, Key, OwnWorkspace } from "../../model";
import { workspaceName } from "../workspaces";
import { LoginLines } from "./login";

const readKeys = () => listAll<Key>((page) => api.GET("/berth/v1/keys", { params: { query: page } }));

function hasExpired({ expires_at }: Key): boolean {
  const expiry = expires_at ? Date.parse(expires_at) : Infinity;
  return expiry <= now.value;
}

export function Keys({ workspace }: { workspace: OwnWorkspace }) {
  const keys = useResource(readKeys, [], { changedBy: eventsOf("key.") });
  const isCreating = useSignal(false);
  const issued = useSignal<IssuedKey | undefined>(undefined);
  const active = keys.value.value?.filter((key) => !key.revoked_at && !hasExpired(key));

  // Runs after a key is created or rotated, which is the only time that the server reveals its secret.
  const showSecret = async (key: IssuedKey) => {
    issued.value = key;
    isCreating.value = false;
    await keys.refresh();
  };

  return (
    <>
      <div class="toolbar">
        <p class="soft">Use API keys to log in from other machines or call the API from scripts.</p>
        <div class="rest">
          {!me.value?.read_only && (
            <button type="button" onClick={() => (isCreating.value = true)}>
              Create key
            </button>
          )}
        </div>
      </div>
      <Problem of={keys} />
      {active?.length === 0 && <Empty>No active API keys</Empty>}
      {!!active?.length && <KeyTable keys={active} refresh={keys.refresh} onRotated={showSecret} />}
      {isCreating.value && (
        <CreateKey workspace={workspace} onClose={() => (isCreating.value = false)} onCreated={showSecret} />
      )}
      {issued.value && (
        <Dialog title="Your new API key" onClose={() => (issued.value = undefined)}>
          <div class="content">
            <LoginLines issued={issued.value} workspace={workspace.slug} />
          </div>
        </Dialog>
      )}
    </>
  );
}

interface KeyTableProps {
  keys: Key[];
  refresh: () => Promise<void>;
  onRotated: (key: IssuedKey) => Promise<void>;
}

const KeyTable = ({ keys, refresh, onRotated }: KeyTableProps) => (
  <div class="scroll">
    <table aria-label="API keys">
      <thead>
        <tr>
          <th>Name</th>
          <th>User</th>
          <th class="p2">Scope</th>
          <th class="p3">Restrictions</th>
          <th class="p2">Last used</th>
          <th class="p2">Expires</th>
          <th>
            <span class="hidden-text">Actions</span>
          </th>
        </tr>
      </thead>
      <tbody>
        {keys.map((key) => (
          <KeyRow key={key.id} apiKey={key} refresh={refresh} onRotated={onRotated} />
        ))}
      </tbody>
    </table>
  </div>
);

/** Describes what each kind of key can access. For other kinds, the table shows the key's workspace. */
const scopes: Partial<Record<Key["kind"], string>> = {
  admin: "entire cluster",
  user: "user's workspaces",
  metrics: "/metrics only",
};

function restrictionsOf(key: Key): string {
  const restrictions: string[] = [];
  if (key.read_only) restrictions.push(key.read_contents ? "read-only (with logs and files)" : "read-only");
  if (key.services_only) restrictions.push("services only");
  restrictions.push(...(key.allowed_ips ?? []));
  return restrictions.filter(Boolean).join(", ");
}

/** Reports whether the current user can rotate or revoke a key. */
function canChange(key: Key): boolean {
  if (me.value?.read_only) return false;
  if (key.user === me.value?.user || me.value?.cluster_admin) return true;
  return key.workspace !== undefined && canManage(key.workspace);
}

function KeyRow({ apiKey: key, refresh, onRotated }: Omit<KeyTableProps, "keys"> & { apiKey: Key }) {
  const keepsIssued = useSignal(false); // whether credentials created with this key stay valid after it's revoked
  const path = { id: key.id };

  const rotate = async () => {
    const issued = await bodyOf(api.POST("/berth/v1/keys/{id}/rotate", { params: { path } }));
    await onRotated(issued as IssuedKey);
  };

  const revoke = async () => {
    const query = { keep_issued: keepsIssued.value };
    await bodyOf(api.DELETE("/berth/v1/keys/{id}", { params: { path, query } }));
    await refresh();
  };

  return (
    <tr>
      <td class="text">
        {key.name || "unnamed"} <Copy text={key.id} label="ID" />
      </td>
      <td class="text">
        <Person user={key.user} />
      </td>
      <td class="p2">{scopes[key.kind] ?? workspaceName(key.workspace)}</td>
      <td class="p3 text">{restrictionsOf(key) || "–"}</td>
      <td class="p2">{key.last_used_at ? <Time at={key.last_used_at} /> : "never"}</td>
      <td class="p2">{key.expires_at ? <Time at={key.expires_at} /> : "never"}</td>
      <td class="right">
        {canChange(key) && (
          <span class="buttons">
            <Confirm text="Rotate" title="Rotate key?" command={`berth key rotate ${key.id}`} run={rotate}>
              This replaces the secret for {key.user}'s key {key.name}. The old secret stops working immediately, but
              credentials issued with it stay valid. If the key was compromised, revoke it instead.
            </Confirm>
            <Confirm
              text="Revoke"
              title="Revoke key?"
              command={`berth key revoke ${key.id}${keepsIssued.value ? " --keep-issued" : ""}`}
              run={revoke}
            >
              {key.user}'s key {key.name} stops working immediately. This can't be undone. Any API keys, SSH keys, and
              join tokens issued with it are also revoked, including those of other users.
              <br />
              <label class="check">
                <input
                  type="checkbox"
                  checked={keepsIssued}
                  onChange={(event) => (keepsIssued.value = event.currentTarget.checked)}
                />{" "}
                Keep issued credentials (this key wasn't compromised)
              </label>
            </Confirm>
          </span>
        )}
      </td>
    </tr>
  );
}

const secondsPerDay = 86_400;

/** The choices for when a key expires, each with a number of days. Zero means never. */
const expiryChoices: [string, number][] = [
  ["Never", 0],
  ["In 7 days", 7],
  ["In 30 days", 30],
  ["In 90 days", 90],
  ["In 1 year", 365],
];

interface CreateKeyProps {
  workspace: OwnWorkspace;
  onClose: () => void;
  onCreated: (key: IssuedKey) => Promise<void>;
}

function CreateKey({ workspace, onClose, onCreated }: CreateKeyProps) {
  const name = useSignal("");
  const scope = useSignal<"user" | "workspace" | "service">("user");
  const days = useSignal(0);
  const isReadOnly = useSignal(false);
  const readsContents = useSignal(false);

  const create = async () => {
    // A service account's key is a workspace key with the service flag set.
    const kind: Key["kind"] = scope.value === "user" ? "user" : "workspace";
    const workspaceFields = kind === "workspace" ? { workspace: workspace.id, service: scope.value === "service" } : {};
    const body = {
      kind,
      name: name.value.trim(),
      ttl_seconds: days.value * secondsPerDay,
      read_only: isReadOnly.value,
      read_contents: isReadOnly.value && readsContents.value,
      ...workspaceFields,
    };

    const issued = await bodyOf(api.POST("/berth/v1/keys", { body }));
    await onCreated(issued as IssuedKey);
  };

  return (
    <Dialog title="Create API key" onClose={onClose}>
      <div class="content">
        <Field label="Name" hint="What's this key for? For example, laptop or nightly build.">
          <input value={name} onInput={(event) => (name.value = event.currentTarget.value)} />
        </Field>
        <Field label="Scope">
          <select value={scope} onChange={(event) => (scope.value = event.currentTarget.value as typeof scope.value)}>
            <option value="user">Personal, all your workspaces</option>
            <option value="workspace">Personal, {workspace.slug} only</option>
            {canManage(workspace.id) && <option value="service">Service account in {workspace.slug}</option>}
          </select>
        </Field>
        <Field label="Expires" hint="A key can't outlive the key or session that created it.">
          <select value={days} onChange={(event) => (days.value = Number(event.currentTarget.value))}>
            {expiryChoices.map(([title, value]) => (
              <option key={value} value={value}>
                {title}
              </option>
            ))}
          </select>
        </Field>
        <label class="check">
          <input
            type="checkbox"
            checked={isReadOnly}
            onChange={(event) => (isReadOnly.value = event.currentTarget.checked)}
          />{" "}
          Read-only (lists, status, and costs)
        </label>
        {isReadOnly.value && (
          <label class="check">
            <input
              type="checkbox"
              checked={readsContents}
              onChange={(event) => (readsContents.value = event.currentTarget.checked)}
            />{" "}
            Also allow reading logs and files, which may contain secrets
          </label>
        )}
        <footer>
          <Action kind="primary" run={create}>
            Create key
          </Action>
        </footer>
      </div>
    </Dialog>
  );
}
