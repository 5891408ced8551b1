// The dialog that adds a member to a workspace and then shows how they can log in.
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
  const canIssueKey = Boolean(me.value?.cluster_admin);
  const needsKey = useSignal(canIssueKey);
  const issued = useSignal<IssuedKey | undefined>(undefined); // the new member's API key, once it's been created

  // Workspace admins can only add regular members.
  const canAssign = (choice: Role) => choice === "member" || roleIn(workspace.id) !== "admin";
  const roles = (Object.keys(roleHints) as Role[]).filter(canAssign);
  const name = user.value.trim();

  const add = async () => {
    await addMember(workspace.id, name, role.value, needsKey.value);
    if (needsKey.value) {
      issued.value = await createKey(name);
    } else {
      onClose();
    }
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

  const flags = [
    role.value !== "member" && `--role ${role.value}`,
    needsKey.value && "--key",
    workspaceOption(workspace.id),
  ];
  const command = ["berth member add", quote(name || "NAME"), ...flags].filter(Boolean).join(" ");

  return (
    <Dialog title={`Add member to ${workspace.slug}`} onClose={onClose}>
      <div class="content">
        <Field label="Username" hint="Their username on the node or with your identity provider.">
          <input
            value={user}
            autocomplete="off"
            spellcheck={false}
            onInput={(event) => (user.value = event.currentTarget.value)}
          />
        </Field>
        <Field label="Role" hint={roleHints[role.value]}>
          <select value={role} onChange={(event) => (role.value = event.currentTarget.value as Role)}>
            {roles.map((choice) => (
              <option key={choice}>{choice}</option>
            ))}
          </select>
        </Field>
        {canIssueKey && (
          <label class="check">
            <input
              type="checkbox"
              checked={needsKey}
              onChange={(event) => (needsKey.value = event.currentTarget.checked)}
            />{" "}
            Create an API key and show login instructions
          </label>
        )}
        <footer>
          <Command text={command} />
          <Action kind="primary" disabled={!name} run={add}>
            Add {name || "member"}
          </Action>
        </footer>
      </div>
    </Dialog>
  );
}

/** Adds a member. If needsKey is set, it's not an error if they're already one, so the caller can still issue a key. */
async function addMember(id: string, user: string, role: Role, needsKey: boolean) {
  const body = { user, role, new_login: needsKey };
  try {
    await bodyOf(api.POST("/berth/v1/workspaces/{id}/members", { params: { path: { id } }, body }));
  } catch (error) {
    const isAlreadyMember = error instanceof ApiError && error.code === "exists";
    if (isAlreadyMember && needsKey) return;
    throw error;
  }
}

/** Creates an API key that works in all of the user's workspaces. */
async function createKey(user: string): Promise<IssuedKey> {
  const body = { kind: "user" as const, name: "login", user };
  return (await bodyOf(api.POST("/berth/v1/keys", { body }))) as IssuedKey;
}
