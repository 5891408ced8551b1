"""Checks what the guide says about exalsius, with its Python client.

The arguments are the base URL and the key of a member of the workspaces default and vision. The guide's notebook is
running in default.
"""

import base64
import subprocess
import sys
import time
from pathlib import Path

import exalsius_api_client as exalsius

url, key = sys.argv[1:]


def connect(prefix="", **options):
    configuration = exalsius.Configuration(host=f"{url}{prefix}/v1", access_token=key)
    return exalsius.ApiClient(configuration, **options)


client = connect()
clusters = exalsius.ClustersApi(client)
management = exalsius.ManagementApi(client)
nodes = exalsius.NodesApi(client)
workspaces = exalsius.WorkspacesApi(client)

(cluster,) = clusters.list_clusters().clusters
(notebook,) = workspaces.list_workspaces().workspaces


def fails(status, call, *args):
    try:
        call(*args)
    except exalsius.ApiException as e:
        assert e.status == status, e
        return e
    raise AssertionError(f"{call.__name__} succeeded, want {status}")


def wait_for(workspace_id, status):
    while True:
        workspace = workspaces.describe_workspace(workspace_id).workspace
        if workspace.workspace_status == status:
            return workspace
        assert workspace.workspace_status != "FAILED", workspace
        time.sleep(0.2)


def create(api, name, template, **variables):
    request = exalsius.WorkspaceCreateRequest(
        name=name,
        cluster_id=cluster.id,
        template=exalsius.WorkspaceTemplate(name=template, variables=variables),
        resources=exalsius.NodeHardware(gpu_count=1),
    )
    return exalsius.WorkspacesApi(api).create_workspace(request).workspace_id


def check_cluster():
    assert clusters.describe_cluster(cluster.id).cluster.cluster_status == "READY"
    (resources,) = clusters.get_cluster_resources(cluster.id).resources
    assert (resources.available.gpu_count, resources.occupied.gpu_count) == (7, 1), resources

    (node,) = nodes.list_nodes().nodes
    node_id = node.actual_instance.id
    assert nodes.describe_node(node_id).actual_instance.id == node_id
    members = clusters.get_nodes(cluster.id)
    assert node_id in members.control_plane_node_ids + members.worker_node_ids

    fails(405, clusters.delete_cluster, cluster.id)
    fails(405, nodes.delete_node, node_id)


def check_workspace_choice():
    by_prefix = connect("/w/vision")
    by_header = connect(header_name="X-Berth-Workspace", header_value="vision")
    for name, api in ("by-prefix", by_prefix), ("by-header", by_header):
        created = create(api, name, "demo")
        assert workspaces.describe_workspace(created).workspace.owner_org_name == "vision"

    def names(api):
        return sorted(w.name for w in exalsius.WorkspacesApi(api).list_workspaces().workspaces)

    assert names(client) == ["by-header", "by-prefix", "notebook"]
    assert names(by_prefix) == ["by-header", "by-prefix"]
    assert names(by_header) == ["by-header", "by-prefix"]
    fails(404, exalsius.WorkspacesApi(by_prefix).describe_workspace, notebook.id)


def check_ssh():
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "laptop"], check=True)
    private_key = base64.b64encode(Path("laptop").read_bytes()).decode()
    added = management.add_ssh_key(exalsius.SshKeyCreateRequest(name="laptop", private_key_b64=private_key))
    assert [k.name for k in management.list_ssh_keys().ssh_keys] == ["laptop"]

    assert "ssh-dev" in [t.name for t in management.list_workspace_templates().workspace_templates]
    box = wait_for(create(client, "box", "ssh-dev", image="demo:latest"), "RUNNING")
    assert [access.access_protocol for access in box.access_information] == ["SSH"]

    management.delete_ssh_key(added.ssh_key_id)
    assert management.list_ssh_keys().ssh_keys == []


def check_logs():
    stream = workspaces.get_workspace_logs_without_preload_content(notebook.id)
    assert exalsius.WorkspaceLogPayload.from_json(stream.readline()) is not None
    stream.close()


def check_lifecycle():
    workspaces.stop_workspace(notebook.id)
    wait_for(notebook.id, "STOPPED")
    workspaces.start_workspace(notebook.id)
    wait_for(notebook.id, "RUNNING")
    workspaces.delete_workspace(notebook.id)


check_cluster()
check_workspace_choice()
check_ssh()
check_logs()
check_lifecycle()
assert "template" in fails(400, create, client, "typo", "no-such-template").body
