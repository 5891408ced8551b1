// How a user connects to an instance: its pages, a terminal, ssh, and editors.
import { api, bodyOf } from "../api";
import { about, refOf, berth, quote } from "../commands";
import { readStartDirectory } from "../data";
import { useResource } from "../live";
import { findWorkspace, mayChange, mayVisit, openWorkspaces } from "../me";
import type { Endpoint, Instance } from "../model";
import { instanceHref } from "../router";
import { Action } from "./controls";
import { Command } from "./copy";
import { start } from "./lifecycle";
import { Menu } from "./menu";
import { Failure } from "./placeholders";
import { isSleeping } from "./status";

/** A menu with the connections to a running instance. A stopped instance has a button that starts the instance. */
export function Connect({ instance, kind }: { instance: Instance; kind?: "primary" }) {
  if (instance.job_array) return null; // each member has its own container
  if (!mayChange(instance)) return <SharedWebApps instance={instance} kind={kind} />;
  if (instance.status === "RUNNING") {
    return (
      <Menu text="Connect" kind={kind} label={`Connect to ${instance.name}`}>
        {() => <Connections instance={instance} />}
      </Menu>
    );
  }
  if (instance.kind === "job" || !["STOPPED", "FAILED"].includes(instance.status)) return null;
  return <Action run={() => start(instance)}>Start</Action>;
}

/** A menu with the pages that the owner of a running or sleeping instance has opened to the other members. */
function SharedWebApps({ instance, kind }: { instance: Instance; kind?: "primary" }) {
  if ((instance.status !== "RUNNING" && !isSleeping(instance)) || !mayVisit(instance)) return null;
  return (
    <Menu text="Open" kind={kind} label={`Open ${instance.name}`}>
      {() => <WebApps instance={instance} />}
    </Menu>
  );
}

function WebApps({ instance }: { instance: Instance }) {
  const { value, error } = useResource(() => readEndpoints(instance), [instance.id, instance.run]);
  const pages = value.value?.filter(({ web_app_url }) => web_app_url);
  return (
    <>
      {pages?.map((endpoint) => (
        <>
          <EndpointLink instance={instance} endpoint={endpoint} />
          <p>
            <Command text={endpoint.web_app_url ?? ""} />
          </p>
        </>
      ))}
      {pages?.length === 0 && <small>No web app URL available</small>}
      <Failure error={error.value} />
    </>
  );
}

function Connections({ instance }: { instance: Instance }) {
  const { value, error } = useResource(() => readConnections(instance), [instance.id, instance.run]);
  const host = sshHost(instance);
  return (
    <>
      {value.value?.endpoints.map((endpoint) => (
        <EndpointLink key={`${endpoint.name} ${endpoint.port}`} instance={instance} endpoint={endpoint} />
      ))}
      <Failure error={error.value} />
      <a href={`${instanceHref(instance)}?tab=terminal`}>Terminal</a>
      <a href={editorAddress(instance, value.value?.directory)} target="_self">
        VS Code
      </a>
      <hr />
      <p>
        <Command text={`ssh ${host}`} />
      </p>
      <small>
        To set up SSH and VS Code, run this once on your machine: <Command text="berth ssh-config" />
      </small>
    </>
  );
}

/** Reads the endpoints of an instance, and the directory for editors. */
async function readConnections(instance: Instance) {
  return { endpoints: await readEndpoints(instance), directory: await readStartDirectory(instance) };
}

export const readAccess = ({ id }: Instance, query?: { hide_secrets: boolean }) =>
  bodyOf(api.GET("/berth/v1/instances/{id}/access", { params: { path: { id }, query } }));

export const readEndpoints = async (instance: Instance) => (await readAccess(instance)).endpoints ?? [];

/** Returns the address at which this browser opens an endpoint, or an empty text. */
export function addressOf({ web_app_url: webApp, url }: Endpoint): string {
  // This address gives the browser a login for this page only, and then opens the page. The first label of
  // the host name is the name of the page.
  if (webApp) return `/ui/open?app=${new URL(webApp).hostname.split(".")[0]}`;
  return url && /^https?:\/\//.test(url) && isReachable(new URL(url).hostname) ? url : "";
}

/** An endpoint as a link if this browser can open the endpoint, or else as a command. */
export function EndpointLink({ instance, endpoint }: { instance: Instance; endpoint: Endpoint }) {
  const { name, command, host = "", port } = endpoint;
  const address = addressOf(endpoint);
  if (address) {
    return (
      <a href={address} target="_blank" rel="noreferrer">
        Open {name || `port ${port}`} <span aria-hidden="true">↗</span>
      </a>
    );
  }
  if (!isReachable(host)) {
    return (
      <small>
        To reach {name || `port ${port}`}, run this on your machine:{" "}
        <Command text={berth("port-forward", instance, quote(name || String(port)))} />
      </small>
    );
  }
  return (
    <p>
      <Command text={about(instance, command) || `${host}:${port}`} />
    </p>
  );
}

export const isLoopback = (host: string) =>
  host === "localhost" || host.endsWith(".localhost") || host.startsWith("127.") || host === "::1" || host === "[::1]";

/** Whether this browser can reach a host: loopback addresses are those of the server. */
const isReachable = (host: string) => !isLoopback(host) || isLoopback(location.hostname);

/** Returns the name of an instance for ssh, as "berth ssh-config" defines it. A whole gang is entered at its first member. */
export function sshHost(instance: Instance): string {
  const { workspace, gang_jobs } = instance;
  const entered = gang_jobs?.[0] ?? instance;
  const name = refOf(instance) === instance.name ? entered.name : entered.id; // editors take no slash in the name of a host
  const found = findWorkspace(workspace);
  return !found || (found.default && openWorkspaces().length === 1) ? `${name}.berth` : `${name}.${found.slug}.berth`;
}

/** Returns the address that opens a directory of an instance in VS Code. */
export const editorAddress = (instance: Instance, directory = "/") => `vscode://vscode-remote/ssh-remote+${sshHost(instance)}${directory}`;
