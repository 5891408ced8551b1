// API keys: create, replace the secret, revoke.
import { useSignal } from "@preact/signals";
import { api, bodyOf, listAll } from "../../api";
import { Person } from "../../components/badges";
import { Confirm } from "../../components/confirm";
import { Action, Dialog, Field } from "../../components/controls";
import { Copy } from "../../components/copy";
import { Empty, Problem } from "../../components/placeholders";
import { Time } from "../../components/time";
import { eventsOf, now, useResource } from "../../live";
import { mayManage, me } from "../../me";
import type { IssuedKey, Key, OwnWorkspace } from "../../model";
import { workspaceName } from "../workspaces";
import { LoginLines } from "./login";

export function Keys({ workspace }: { workspace: OwnWorkspace }) {
  const keys = useResource(() => listAll<Key>((page) => api.GET("/berth/v1/keys", { params: { query: page } })), [], {
    changedBy: eventsOf("key."),
  });
  const isCreating = useSignal(false);
  const issued = useSignal<IssuedKey | undefined>(undefined);
  const valid = keys.value.value?.filter((key) => !key.revoked_at && !(Date.parse(key.expires_at ?? "") <= now.value));
  const show = async (key: IssuedKey) => {
    issued.value = key;
    isCreating.value = false;
    await keys.refresh();
  };
  return (
    <>
      <div class="toolbar">
        <p class="soft">With an API key, a person logs in from another node, and a program uses the API.</p>
        <div class="rest">
          {!me.value?.read_only && (
            <button type="button" onClick={() => (isCreating.value = true)}>
              Create a key
            </button>
          )}
        </div>
      </div>
      <Problem of={keys} />
      {valid?.length === 0 && <Empty>No API keys are valid.</Empty>}
      {!!valid?.length && <KeyTable keys={valid} refresh={keys.refresh} onRotated={show} />}
      {isCreating.value && <CreateKey workspace={workspace} onClose={() => (isCreating.value = false)} onCreated={show} />}
      {issued.value && (
        <Dialog title="The new API key" onClose={() => (issued.value = undefined)}>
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
          <th>Person</th>
          <th class="p2">Valid for</th>
          <th class="p3">Limits</th>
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

const scopes: Partial<Record<Key["kind"], string>> = {
  admin: "the whole cluster",
  user: "all workspaces of the user",
  metrics: "reading /metrics",
};

function KeyRow({ apiKey: key, refresh, onRotated }: Omit<KeyTableProps, "keys"> & { apiKey: Key }) {
  const params = { params: { path: { id: key.id } } };
  const limits = [key.read_only && (key.read_contents ? "reads contents" : "read-only"), ...(key.allowed_ips ?? [])]
    .filter(Boolean)
    .join(", ");
  const mayChange =
    !me.value?.read_only &&
    (key.user === me.value?.user || me.value?.cluster_admin || (key.workspace !== undefined && mayManage(key.workspace)));
  const rotate = async () => onRotated((await bodyOf(api.POST("/berth/v1/keys/{id}/rotate", params))) as IssuedKey);
  const keepsIssued = useSignal(false);
  const revoke = () =>
    bodyOf(api.DELETE("/berth/v1/keys/{id}", { params: { ...params.params, query: { keep_issued: keepsIssued.value } } })).then(refresh);
  return (
    <tr>
      <td class="text">
        {key.name || "without a name"} <Copy text={key.id} label="id" />
      </td>
      <td class="text">
        <Person user={key.user} />
      </td>
      <td class="p2">{scopes[key.kind] ?? workspaceName(key.workspace)}</td>
      <td class="p3 text">{limits || "–"}</td>
      <td class="p2">{key.last_used_at ? <Time at={key.last_used_at} /> : "never"}</td>
      <td class="p2">{key.expires_at ? <Time at={key.expires_at} /> : "never"}</td>
      <td class="right">
        {mayChange && (
          <span class="buttons">
            <Confirm text="New secret" title="Replace the secret?" command={`berth key rotate ${key.id}`} run={rotate}>
              The current secret of the key {key.name} of {key.user} becomes invalid at once. You get a new secret. What was issued with the
              old secret stays valid, so revoke a stolen key instead.
            </Confirm>
            <Confirm
              text="Revoke"
              title="Revoke the key?"
              command={`berth key revoke ${key.id}${keepsIssued.value ? " --keep-issued" : ""}`}
              run={revoke}
            >
              Whoever uses the key {key.name} of {key.user} is refused at once. A revoked key never becomes valid again. The API keys, SSH
              keys and join tokens that were issued with this key end too, also those of other users.
              <br />
              <label class="check">
                <input type="checkbox" checked={keepsIssued} onChange={(event) => (keepsIssued.value = event.currentTarget.checked)} /> Keep
                them: the key wasn't stolen
              </label>
            </Confirm>
          </span>
        )}
      </td>
    </tr>
  );
}

const validities: [string, number][] = [
  ["never", 0],
  ["in 7 days", 7],
  ["in 30 days", 30],
  ["in 90 days", 90],
  ["in a year", 365],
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
    const kind: Key["kind"] = scope.value === "user" ? "user" : "workspace";
    const service = scope.value === "service";
    const rights = { read_only: isReadOnly.value, read_contents: isReadOnly.value && readsContents.value };
    const body = {
      kind,
      name: name.value.trim(),
      ttl_seconds: days.value * 86_400,
      ...rights,
      ...(kind === "workspace" && { workspace: workspace.id, service }),
    };
    await onCreated((await bodyOf(api.POST("/berth/v1/keys", { body }))) as IssuedKey);
  };
  return (
    <Dialog title="Create an API key" onClose={onClose}>
      <div class="content">
        <Field label="Purpose" hint="Such as laptop or nightly build. The name helps to revoke the right key later.">
          <input value={name} onInput={(event) => (name.value = event.currentTarget.value)} />
        </Field>
        <Field label="The key acts as">
          <select value={scope} onChange={(event) => (scope.value = event.currentTarget.value as typeof scope.value)}>
            <option value="user">you, in all your workspaces</option>
            <option value="workspace">you, in workspace {workspace.slug} only</option>
            {mayManage(workspace.id) && <option value="service">a program with its own user, in workspace {workspace.slug}</option>}
          </select>
        </Field>
        <Field label="Expires" hint="At the latest when your own key or sign-in ends.">
          <select value={days} onChange={(event) => (days.value = Number(event.currentTarget.value))}>
            {validities.map(([title, value]) => (
              <option key={value} value={value}>
                {title}
              </option>
            ))}
          </select>
        </Field>
        <label class="check">
          <input type="checkbox" checked={isReadOnly} onChange={(event) => (isReadOnly.value = event.currentTarget.checked)} /> The key can
          only read lists, states and costs
        </label>
        {isReadOnly.value && (
          <label class="check">
            <input type="checkbox" checked={readsContents} onChange={(event) => (readsContents.value = event.currentTarget.checked)} /> Also
            logs and files, which can contain secrets
          </label>
        )}
        <footer>
          <Action kind="primary" run={create}>
            Create
          </Action>
        </footer>
      </div>
    </Dialog>
  );
}
