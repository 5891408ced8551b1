// Adds a person to a workspace, and shows the line by which the person logs in.
import { useSignal } from "@preact/signals";
import { api, ApiError, bodyOf } from "../../api";
import { quote, workspaceOption } from "../../commands";
import { Action, Dialog, Field } from "../../components/controls";
import { Command } from "../../components/copy";
import { me, roleIn } from "../../me";
import type { IssuedKey, OwnWorkspace } from "../../model";
import { LoginLines } from "./login";
import { type Role, roleHints } from "./members";

interface AddPersonProps {
  workspace: OwnWorkspace;
  onClose: () => void;
}

export function AddPerson({ workspace, onClose }: AddPersonProps) {
  const user = useSignal("");
  const role = useSignal<Role>("member");
  const mayIssueKey = Boolean(me.value?.cluster_admin);
  const needsKey = useSignal(mayIssueKey);
  const issued = useSignal<IssuedKey | undefined>(undefined);
  const roles = Object.keys(roleHints).filter((choice) => choice === "member" || roleIn(workspace.id) !== "admin") as Role[];
  const name = user.value.trim();
  const add = async () => {
    await addMember(workspace.id, name, role.value, needsKey.value);
    if (!needsKey.value) return onClose();
    issued.value = await createKey(name);
  };
  if (issued.value) {
    return (
      <Dialog title={`Added ${name} to ${workspace.slug}`} onClose={onClose}>
        <div class="content">
          <LoginLines issued={issued.value} workspace={workspace.slug} />
        </div>
      </Dialog>
    );
  }
  const options = [role.value === "member" ? "" : `--role ${role.value}`, needsKey.value ? "--key" : "", workspaceOption(workspace.id)];
  return (
    <Dialog title={`Add member to ${workspace.slug}`} onClose={onClose}>
      <div class="content">
        <Field label="Username" hint="Their username on the node or with your identity provider.">
          <input value={user} autocomplete="off" spellcheck={false} onInput={(event) => (user.value = event.currentTarget.value)} />
        </Field>
        <Field label="Role" hint={roleHints[role.value]}>
          <select value={role} onChange={(event) => (role.value = event.currentTarget.value as Role)}>
            {roles.map((choice) => (
              <option key={choice}>{choice}</option>
            ))}
          </select>
        </Field>
        {mayIssueKey && (
          <label class="check">
            <input type="checkbox" checked={needsKey} onChange={(event) => (needsKey.value = event.currentTarget.checked)} /> Create an API
            key and show login instructions
          </label>
        )}
        <footer>
          <Command text={["berth member add", quote(name || "NAME"), ...options].filter(Boolean).join(" ")} />
          <Action kind="primary" disabled={!name} run={add}>
            Add {name || "member"}
          </Action>
        </footer>
      </div>
    </Dialog>
  );
}

/** Adds a member. A member who exists already is no error if a new key is wanted. */
async function addMember(id: string, user: string, role: Role, needsKey: boolean) {
  try {
    await bodyOf(api.POST("/berth/v1/workspaces/{id}/members", { params: { path: { id } }, body: { user, role, new_login: needsKey } }));
  } catch (error) {
    if (!(needsKey && error instanceof ApiError && error.code === "exists")) throw error;
  }
}

/** Creates a key for all workspaces of a user. */
async function createKey(user: string): Promise<IssuedKey> {
  const body = { kind: "user" as const, name: "login", user };
  return (await bodyOf(api.POST("/berth/v1/keys", { body }))) as IssuedKey;
}
