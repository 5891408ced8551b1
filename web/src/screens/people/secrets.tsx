// The secrets tab. Containers get secrets as environment variables, and the server never returns their values.
import { useSignal } from "@preact/signals";
import { createPortal } from "preact";
import { api, bodyOf } from "../../api";
import { Confirm } from "../../components/confirm";
import { Action, Dialog, Field } from "../../components/controls";
import { HelpLink } from "../../components/help-link";
import { Empty, Problem } from "../../components/placeholders";
import { Time } from "../../components/time";
import { useSecrets } from "../../data";
import { canManage, me } from "../../me";
import type { NamedSecret, OwnWorkspace } from "../../model";

export function Secrets({ workspace: { id, slug } }: { workspace: OwnWorkspace }) {
  const secrets = useSecrets(id);
  const list = secrets.value.value;

  // A secret is either shared with the whole workspace or private to the current user.
  const canChange = ({ shared }: NamedSecret) => (shared ? canManage(id) : !me.value?.read_only);

  const remove = async ({ name, shared }: NamedSecret) => {
    const params = { path: { id, name }, query: { shared } };
    await bodyOf(api.DELETE("/berth/v1/workspaces/{id}/secrets/{name}", { params }));
    await secrets.refresh();
  };

  return (
    <>
      <div class="toolbar">
        <p class="soft">
          Store tokens such as <code>HF_TOKEN</code> here, then select them when you create a notebook or job.{" "}
          <HelpLink to="users/files" />
        </p>
        <div class="rest">
          <SetSecret workspace={id} existing={list} onSaved={secrets.refresh} />
        </div>
      </div>
      <Problem of={secrets} />
      {list?.length === 0 && <Empty>No secrets in {slug}</Empty>}
      <ul class="entries" aria-label="Secrets">
        {list?.map((secret) => (
          <li key={`${secret.name} ${secret.shared}`}>
            <span class="two-lines">
              <code>{secret.name}</code>
              <small>
                {secret.shared ? `Shared with ${slug}` : "Only yours"}, updated <Time at={secret.updated_at} />
              </small>
            </span>
            {canChange(secret) && (
              <span class="buttons">
                <SetSecret workspace={id} replaces={secret} onSaved={secrets.refresh} />
                <Confirm text="Delete" title={`Delete ${secret.name}?`} run={() => remove(secret)}>
                  Instances and jobs that use this secret won't start until you add it again.
                </Confirm>
              </span>
            )}
          </li>
        ))}
      </ul>
    </>
  );
}

interface SetSecretProps {
  /** The workspace's ID. */
  workspace: string;
  /** The secrets that already exist, for warning the user before they overwrite one. */
  existing?: NamedSecret[];
  /** The secret whose value is being replaced. Leave it out to add a new secret. */
  replaces?: NamedSecret;
  onSaved: (name: string) => unknown;
}

/**
 * A button that opens the dialog for adding or replacing a secret.
 * The dialog is rendered in a portal, because the button may be inside another form.
 */
export function SetSecret(props: SetSecretProps) {
  const isOpen = useSignal(false);
  if (me.value?.read_only) return null;

  const close = () => (isOpen.value = false);
  return (
    <>
      <button type="button" onClick={() => (isOpen.value = true)}>
        {props.replaces ? "Replace" : "Add secret"}
      </button>
      {isOpen.value && createPortal(<SecretDialog {...props} onClose={close} />, document.querySelector("main")!)}
    </>
  );
}

interface SecretDialogProps extends SetSecretProps {
  onClose: () => void;
}

function SecretDialog({ workspace: id, existing, replaces, onSaved, onClose }: SecretDialogProps) {
  const name = useSignal(replaces?.name ?? "");
  const value = useSignal("");
  const shared = useSignal(!!replaces?.shared);

  const path = { id, name: name.value.trim() };
  const isTaken = existing?.some((secret) => secret.name === path.name && !!secret.shared === shared.value);
  const nameHint = isTaken
    ? "This secret already exists. Saving replaces its value."
    : "The environment variable to set";

  const save = async () => {
    // A pasted token often ends in a newline, so strip it from single-line values.
    const body = { value: value.value.replace(/^(.*)\n$/, "$1"), shared: shared.value };
    await bodyOf(api.PUT("/berth/v1/workspaces/{id}/secrets/{name}", { params: { path }, body }));
    await onSaved(path.name);
    onClose();
  };

  return (
    <Dialog title={replaces ? `Replace ${replaces.name}` : "Add secret"} onClose={onClose}>
      <div class="content">
        {!replaces && (
          <Field label="Name" hint={nameHint}>
            <input
              name="secret-name"
              placeholder="HF_TOKEN"
              autocomplete="off"
              value={name}
              onInput={(event) => (name.value = event.currentTarget.value)}
            />
          </Field>
        )}
        <Field label="Value" hint="You can't view it again. Running containers get the new value when they restart.">
          <textarea
            name="secret-value"
            class="mono"
            autocomplete="off"
            spellcheck={false}
            value={value}
            onInput={(event) => (value.value = event.currentTarget.value)}
          />
        </Field>
        {!replaces && canManage(id) && (
          <label class="check">
            <input
              type="checkbox"
              checked={shared}
              onChange={(event) => (shared.value = event.currentTarget.checked)}
            />
            Share with everyone in the workspace
          </label>
        )}
        <footer>
          <Action kind="primary" disabled={!path.name || !value.value} run={save}>
            Save secret
          </Action>
        </footer>
      </div>
    </Dialog>
  );
}
