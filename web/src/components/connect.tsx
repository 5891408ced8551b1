// The ways to connect to an instance (a notebook, service or job): its web apps, a terminal, SSH and editors.
//
// An endpoint is a port that an instance exposes. A web app is an endpoint that berth serves at its own URL.
import { api, bodyOf } from "../api";
import { about, refOf, berth, quote } from "../commands";
import { readStartDirectory } from "../data";
import { useResource } from "../live";
import { findWorkspace, canChange, canVisit, openWorkspaces } from "../me";
import type { Endpoint, Instance } from "../model";
import { instanceHref } from "../router";
import { Action } from "./controls";
import { Command } from "./copy";
import { start } from "./lifecycle";
import { Menu } from "./menu";
import { Failure } from "./placeholders";
import { isSleeping } from "./status";

/** A menu of ways to connect to a running instance. For a stopped instance, it's a Start button. */
export function Connect({ instance, kind }: { instance: Instance; kind?: "primary" }) {
  if (instance.job_array) return null; // a job array has no container of its own, only its tasks do
  if (!canChange(instance)) return <SharedWebApps instance={instance} kind={kind} />;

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

/** A menu of the web apps that the owner of a running or sleeping instance has shared with other members. */
function SharedWebApps({ instance, kind }: { instance: Instance; kind?: "primary" }) {
  const available = instance.status === "RUNNING" || isSleeping(instance);
  if (!available || !canVisit(instance)) return null;

  return (
    <Menu text="Open" kind={kind} label={`Open ${instance.name}`}>
      {() => <WebApps instance={instance} />}
    </Menu>
  );
}

/** The content of the SharedWebApps menu: a link and a copyable URL for each web app. */
function WebApps({ instance }: { instance: Instance }) {
  const { value, error } = useResource(() => readEndpoints(instance), [instance.id, instance.run]);
  const webApps = value.value?.filter(({ web_app_url }) => web_app_url);

  return (
    <>
      {webApps?.map((endpoint) => (
        <>
          <EndpointLink instance={instance} endpoint={endpoint} />
          <p>
            <Command text={endpoint.web_app_url ?? ""} />
          </p>
        </>
      ))}
      {webApps?.length === 0 && <small>No web app URL available</small>}
      <Failure error={error.value} />
    </>
  );
}

/** The content of the Connect menu. */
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

/** Fetches an instance's endpoints, and the directory that editors should open. */
async function readConnections(instance: Instance) {
  const endpoints = await readEndpoints(instance);
  const directory = await readStartDirectory(instance);
  return { endpoints, directory };
}

/** Fetches the details of how to connect to an instance, including its endpoints. */
export const readAccess = ({ id }: Instance, query?: { hide_secrets: boolean }) =>
  bodyOf(api.GET("/berth/v1/instances/{id}/access", { params: { path: { id }, query } }));

export const readEndpoints = async (instance: Instance) => (await readAccess(instance)).endpoints ?? [];

/** Returns the URL at which this browser can open an endpoint, or an empty string if it can't. */
export function addressOf({ web_app_url: webApp, url }: Endpoint): string {
  if (webApp) {
    // /ui/open signs the browser in to this one web app and then redirects to it. The app's name is the first
    // label of its hostname.
    const appName = new URL(webApp).hostname.split(".")[0];
    return `/ui/open?app=${appName}`;
  }

  if (!url || !/^https?:\/\//.test(url)) return "";
  return isReachable(new URL(url).hostname) ? url : "";
}

/** Shows an endpoint as a link if this browser can open it, and otherwise as a command. */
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

/** Whether this browser can reach a host. A loopback address only works if the browser runs on the server. */
const isReachable = (host: string) => !isLoopback(host) || isLoopback(location.hostname);

/**
 * Returns an instance's SSH hostname, as "berth ssh-config" defines it. For a gang (a group of jobs that run
 * together), it's the hostname of the first job.
 */
export function sshHost(instance: Instance): string {
  // Editors don't accept a slash in a hostname, so use the ID wherever a command would use owner/name.
  const target = instance.gang_jobs?.[0] ?? instance;
  const name = refOf(instance) === instance.name ? target.name : target.id;

  const workspace = findWorkspace(instance.workspace);
  if (!workspace) return `${name}.berth`;

  const onlyDefaultWorkspace = workspace.default && openWorkspaces().length === 1;
  return onlyDefaultWorkspace ? `${name}.berth` : `${name}.${workspace.slug}.berth`;
}

/** Returns the URL that opens a directory of an instance in VS Code. */
export const editorAddress = (instance: Instance, directory = "/") =>
  `vscode://vscode-remote/ssh-remote+${sshHost(instance)}${directory}`;
