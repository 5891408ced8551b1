// Shows a new API key along with the commands for logging in with it.
import { quote } from "../../commands";
import { Command } from "../../components/copy";
import { Time } from "../../components/time";
import { useStatus } from "../../data";
import { findWorkspace } from "../../me";
import type { IssuedKey, Overview } from "../../model";

/**
 * Returns the command for logging in from another machine, or "" if the API isn't exposed to other machines.
 * authority is the hash of the cluster's CA certificate.
 */
function remoteLogin({ address, authority }: Pick<Overview, "address" | "authority">): string {
  if (!address) return "";

  const caFlag = authority ? ` --ca-hash ${authority}` : "";
  return `berth login ${address}${caFlag}`;
}

/** Returns the login flag that names the workspace, with a leading space, or "" if none is needed. */
function workspaceFlag({ kind }: IssuedKey, workspace: string): string {
  if (kind === "workspace") return ` --name ${quote(workspace)}`;

  // A user key works in all of the user's workspaces, so the command has to name any workspace but the default one.
  if (kind === "user" && !findWorkspace(workspace)?.default) return ` -w ${quote(workspace)}`;
  return "";
}

/** Shows a new key and how to use it. The cluster stores only a hash, so the key can't be shown again. */
export function LoginLines({ issued, workspace }: { issued: IssuedKey; workspace: string }) {
  const status = useStatus().value.value;
  const remote = status && remoteLogin(status);
  const flag = workspaceFlag(issued, workspace);

  // These keys each serve one purpose and aren't used to log in, so they're shown without login commands.
  if (issued.kind === "metrics") return <Line title="Key for scraping /metrics:" text={issued.key} />;
  if (issued.services_only) return <Line title="Key for calling services:" text={issued.key} />;
  if (issued.kind === "drain") return <Line title="Key for draining and enabling GPUs:" text={issued.key} />;

  return (
    <>
      <Line title={`To log in as ${issued.user} on this node:`} text={`BERTH_TOKEN=${issued.key} berth login${flag}`} />
      {remote && <Line title="From another machine:" text={`BERTH_TOKEN=${issued.key} ${remote}${flag}`} />}
      {remote && <Line title="From Windows:" text={`echo ${issued.key} | ${remote}${flag}`} />}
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
