// New or changed hardware that a worker node has reported. Runs can't use it until a cluster admin accepts it.
import { api, bodyOf } from "../../api";
import { quote } from "../../commands";
import { Confirm } from "../../components/confirm";
import { Section } from "../../components/sections";
import type { Node } from "../../model";

export function WaitingHardware({ node: { id, name, waiting_hardware: waiting } }: { node: Node }) {
  if (!waiting?.items) return null; // only cluster admins can see the items

  const accept = () =>
    bodyOf(api.POST("/berth/v1/nodes/{id}/accept", { params: { path: { id } }, body: { index: waiting.index } }));

  // waiting.index identifies the node's report. Using it as the key closes the dialog if the node reports different
  // hardware, so nobody accepts hardware they haven't seen.
  const acceptButton = (
    <Confirm
      key={waiting.index}
      text="Accept…"
      title={`Accept hardware on ${name}?`}
      command={`berth admin node accept ${quote(name)}`}
      run={accept}
    >
      Only accept changes you expect. A compromised node could report fake hardware to attract runs and steal their
      secrets.
    </Confirm>
  );

  return (
    <Section title="Hardware pending approval" end={acceptButton}>
      <ul class="node-lines">
        {waiting.items.map((item) => (
          <li key={item}>{item}</li>
        ))}
      </ul>
    </Section>
  );
}
