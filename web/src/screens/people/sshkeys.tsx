// The user's SSH keys, which let them connect to their instances if the image has an SSH server.
import { useSignal } from "@preact/signals";
import { api, bodyOf, listAll } from "../../api";
import { Confirm } from "../../components/confirm";
import { Action, Field } from "../../components/controls";
import { Empty, Problem } from "../../components/placeholders";
import { Time } from "../../components/time";
import { now, useResource } from "../../live";
import { me } from "../../me";
import type { OwnWorkspace, SSHKey } from "../../model";

function readKeys(id: string) {
  return listAll<SSHKey>((page) =>
    api.GET("/berth/v1/workspaces/{id}/ssh-keys", { params: { path: { id }, query: page } }),
  );
}

export function SshKeys({ workspace: { id, slug } }: { workspace: OwnWorkspace }) {
  const keys = useResource(() => readKeys(id), [id]);
  const text = useSignal("");

  const add = async () => {
    const body = { public_key: text.value.trim() };
    await bodyOf(api.POST("/berth/v1/workspaces/{id}/ssh-keys", { params: { path: { id } }, body }));
    text.value = "";
    await keys.refresh();
  };

  const remove = async (key: string) => {
    await bodyOf(api.DELETE("/berth/v1/workspaces/{id}/ssh-keys/{key}", { params: { path: { id, key } } }));
    await keys.refresh();
  };

  const list = keys.value.value;
  return (
    <div class="ssh-keys">
      <Problem of={keys} />
      {list?.length === 0 && <Empty>You haven't added any SSH keys to {slug}</Empty>}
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
                {key.allowed_ips && `, only from ${key.allowed_ips.join(", ")}`}
              </small>
              <br />
              <code>{key.public_key}</code>
            </div>
            {!me.value?.read_only && (
              <Confirm text="Delete" title="Delete SSH key?" run={() => remove(key.id)}>
                You'll no longer be able to use {key.name} to connect to your instances in {slug}.
              </Confirm>
            )}
          </li>
        ))}
      </ul>
      {!me.value?.read_only && (
        <>
          <Field
            label="Public key"
            hint="Paste a public key, e.g. ~/.ssh/id_ed25519.pub. It expires with your API key or session. Add it again to renew it."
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
              Add SSH key
            </Action>
          </div>
        </>
      )}
    </div>
  );
}
