// The question to the owner of a run whether the run is still needed.
import { useSignal } from "@preact/signals";
import { api, bodyOf } from "../api";
import { listOf, when } from "../format";
import { now } from "../live";
import { me } from "../me";
import type { Instance } from "../model";
import { isMe, youOr } from "../people";
import { Action } from "./controls";
import { toast } from "./toasts";

type Asked = Pick<Instance, "id" | "owner" | "asked">;

/** The server accepts one question about a run in this time, in ms. */
const askInterval = 3_600_000;

/** A button that asks the owners of running instances whether they still need them. */
export function AskOwner({ instances }: { instances: Asked[] }) {
  const sent = useSignal<Record<string, string | undefined>>({}); // time of the question, by instance
  const ofOthers = instances.filter(({ owner }) => !isMe(owner));
  if (me.value?.read_only || !ofOthers.length) return null;
  const askedAt = ({ id, asked }: Asked) => asked?.at ?? sent.value[id];
  const open = ofOthers.filter((instance) => !(now.value - Date.parse(askedAt(instance) ?? "") < askInterval));
  if (!open.length) return <small class="soft nowrap">Asked at {when(askedAt(ofOthers[0]))}</small>;
  const ownersOf = (list: Asked[]) => [...new Set(list.map(({ owner }) => owner))];
  const ask = async () => {
    const answers = await Promise.allSettled(
      open.map(({ id }) => bodyOf(api.POST("/berth/v1/instances/{id}/ask", { params: { path: { id } } }))),
    );
    const done = answers.flatMap((answer) => (answer.status === "fulfilled" ? [answer.value] : []));
    if (!done.length) throw (answers[0] as PromiseRejectedResult).reason;
    sent.value = { ...sent.value, ...Object.fromEntries(done.map(({ id, asked }) => [id, asked?.at])) };
    toast(`Asked ${listOf(ownersOf(done))} whether ${done.length === 1 ? `${done[0].name} is` : "their runs are"} still needed.`);
  };
  const owners = ownersOf(open);
  return (
    <Action small run={ask}>
      <span class="ask-name">Ask {owners.length === 1 ? owners[0] : "owners"}</span>
    </Action>
  );
}

/** Says who has asked for an instance; nothing if nobody has. */
export function Asked({ instance: { asked, owner, name } }: { instance: Pick<Instance, "asked" | "owner" | "name"> }) {
  if (!asked) return null;
  const who = youOr(asked.by);
  return (
    <span class={isMe(owner) ? "warn" : "soft"}>
      {who === "you" ? "You" : who} asked at {when(asked.at)} whether {isMe(owner) ? "you still need" : `${owner} still needs`} {name}.
    </span>
  );
}
