// The SSH keys of the user: they open the user's instances whose images have an SSH server.
import { useSignal } from "@preact/signals";
import { api, bodyOf, listAll } from "../../api";
import { Confirm } from "../../components/confirm";
import { Action, Field } from "../../components/controls";
import { Empty, Problem } from "../../components/placeholders";
import { Time } from "../../components/time";
import { now, useResource } from "../../live";
import { me } from "../../me";
import type { OwnWorkspace, SSHKey } from "../../model";

export function SshKeys({ workspace: { id, slug } }: { workspace: OwnWorkspace }) {
  const keys = useResource(
    () => listAll<SSHKey>((page) => api.GET("/berth/v1/workspaces/{id}/ssh-keys", { params: { path: { id }, query: page } })),
    [id],
  );
  const text = useSignal("");
  const add = async () => {
    await bodyOf(api.POST("/berth/v1/workspaces/{id}/ssh-keys", { params: { path: { id } }, body: { public_key: text.value.trim() } }));
    text.value = "";
    await keys.refresh();
  };
  const remove = (key: string) =>
    bodyOf(api.DELETE("/berth/v1/workspaces/{id}/ssh-keys/{key}", { params: { path: { id, key } } })).then(keys.refresh);
  const list = keys.value.value;
  return (
    <div class="ssh-keys">
      <Problem of={keys} />
      {list?.length === 0 && <Empty>You have no SSH keys in workspace {slug}.</Empty>}
      <ul class="list">
        {list?.map((key) => (
          <li key={key.id}>
            <div>
              <strong>{key.name}</strong>{" "}
              <small>
                added <Time at={key.created_at} />
                {key.expires_at && (
                  <>
                    , {Date.parse(key.expires_at) <= now.value ? "expired" : "expires"} <Time at={key.expires_at} />
                  </>
                )}
                {key.allowed_ips && `, for clients at ${key.allowed_ips.join(", ")}`}
              </small>
              <br />
              <code>{key.public_key}</code>
            </div>
            {!me.value?.read_only && (
              <Confirm text="Delete" title="Delete the SSH key?" run={() => remove(key.id)}>
                The key {key.name} no longer opens your instances in workspace {slug}.
              </Confirm>
            )}
          </li>
        ))}
      </ul>
      {!me.value?.read_only && (
        <>
          <Field
            label="Add a public key"
            hint="One line, such as the content of ~/.ssh/id_ed25519.pub. The key expires with your own API key or sign-in: to renew the key, add it again."
          >
            <textarea
              rows={3}
              value={text}
              spellcheck={false}
              placeholder="ssh-ed25519 AAAA… you@laptop"
              onInput={(event) => (text.value = event.currentTarget.value)}
            />
          </Field>
          <div>
            <Action disabled={!text.value.trim()} run={add}>
              Add the key
            </Action>
          </div>
        </>
      )}
    </div>
  );
}
