// The secret of a new API key, with the lines by which its user logs in.
import { quote } from "../../commands";
import { Command } from "../../components/copy";
import { Time } from "../../components/time";
import { useStatus } from "../../data";
import { findWorkspace } from "../../me";
import type { IssuedKey, Overview } from "../../model";

/** Returns the login command for other hosts, or an empty text if the API isn't open to other hosts. */
function remoteLogin({ address, authority }: Pick<Overview, "address" | "authority">): string {
  if (!address) return "";
  return `berth login ${address}${authority ? ` --ca-hash ${authority}` : ""}`;
}

/** Shows a secret. The cluster stores only a hash, so the secret can't be shown again. */
export function LoginLines({ issued, workspace }: { issued: IssuedKey; workspace: string }) {
  const status = useStatus().value.value;
  const remote = status && remoteLogin(status);
  // The user of a key for all workspaces may be in several workspaces.
  const choice = issued.kind === "user" && !findWorkspace(workspace)?.default ? ` -w ${quote(workspace)}` : "";
  const name = issued.kind === "workspace" ? ` --name ${quote(workspace)}` : choice;
  if (issued.kind === "metrics") return <Line title="Key for scraping /metrics:" text={issued.key} />;
  if (issued.services_only) return <Line title="Key for calling services:" text={issued.key} />;
  if (issued.kind === "drain") return <Line title="Key for draining and enabling GPUs:" text={issued.key} />;
  return (
    <>
      <Line title={`To log in as ${issued.user} on this node:`} text={`BERTH_TOKEN=${issued.key} berth login${name}`} />
      {remote && <Line title="From another machine:" text={`BERTH_TOKEN=${issued.key} ${remote}${name}`} />}
      {remote && <Line title="From Windows:" text={`echo ${issued.key} | ${remote}${name}`} />}
      <Line title={`Or open ${location.origin}/ui/ and sign in with this key:`} text={issued.key} />
      {issued.expires_at && (
        <p>
          This key expires <Time at={issued.expires_at} />. A key can't outlive the key or session that created it.
        </p>
      )}
      {issued.allowed_ips && <p>This key only works from {issued.allowed_ips.join(", ")}.</p>}
      <p class="warn">
        Copy this key now. You won't see it again. Anyone who has it can act as {issued.user}, so share it securely.
      </p>
    </>
  );
}

const Line = ({ title, text }: { title: string; text: string }) => (
  <div class="steps-line">
    <p>{title}</p>
    <Command text={text} />
  </div>
);
