// Hardware that a worker has reported, and that gets no runs until a cluster administrator accepts it.
import { api, bodyOf } from "../../api";
import { quote } from "../../commands";
import { Confirm } from "../../components/confirm";
import { Section } from "../../components/sections";
import type { Node } from "../../model";

export function WaitingHardware({ node: { id, name, waiting_hardware: waiting } }: { node: Node }) {
  if (!waiting?.items) return null; // only cluster administrators see the items
  // The key closes the dialog when the host reports other hardware, so that nobody accepts hardware without seeing it.
  const accept = (
    <Confirm
      key={waiting.index}
      text="Accept…"
      title={`Accept hardware on ${name}?`}
      command={`berth admin node accept ${quote(name)}`}
      run={() => bodyOf(api.POST("/berth/v1/nodes/{id}/accept", { params: { path: { id } }, body: { index: waiting.index } }))}
    >
      Only accept changes you expect. A compromised node could report fake hardware to attract runs and steal their secrets.
    </Confirm>
  );
  return (
    <Section title="Hardware pending approval" end={accept}>
      <ul class="node-lines">
        {waiting.items.map((item) => (
          <li key={item}>{item}</li>
        ))}
      </ul>
    </Section>
  );
}
