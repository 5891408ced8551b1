// This program creates, uses, stops, starts and deletes a workspace with a client that was generated from a
// published document. BERTH_URL is the address of the server, and BERTH_KEY the API key.
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';

import { client } from './client/client.gen.ts';
import {
  createWorkspace, deleteWorkspace, describeWorkspace, listWorkspaces, listWorkspaceTemplates, startWorkspace, stopWorkspace,
} from './client/sdk.gen.ts';
import type { CreateWorkspaceData } from './client/types.gen.ts';
import { waitFor } from './common.ts';

const clusters = await client.get({ url: '/clusters', throwOnError: true });
const cluster_id = (clusters.data as { clusters: { id: string }[] }).clusters[0].id;
const templates = await listWorkspaceTemplates({ throwOnError: true });
assert(templates.data.workspace_templates.some((t) => t.name === 'jupyter-notebook'));

// The example of the published document, with another cluster.
const body: CreateWorkspaceData['body'] = {
  name: 'my-jupyter-workspace', cluster_id, description: 'My machine learning workspace',
  template: { name: 'jupyter-notebook', variables: { notebook_port: '8888' } },
  resources: { gpu_count: 1, gpu_type: 'A100', gpu_vendor: 'NVIDIA', cpu_cores: 4, memory_gb: 16, storage_gb: 100 },
};
const created = await createWorkspace({ body, throwOnError: true });
assert.equal(created.response.status, 201);
const path = { workspace_id: created.data.workspace_id };
const taken = await createWorkspace({ body });
assert.equal(taken.response?.status, 409);
assert.equal(taken.error?.detail.status, 409);

const running = await waitFor(path.workspace_id, 'RUNNING');
assert.equal(running.resources.gpu_type, 'A100');
assert.deepEqual(running.template.variables?.notebook_port, '8888');
const access = running.access_information?.[0] as { external_ip: string; port_number: number; access_description: string };
assert.equal((await fetch(`http://${access.external_ip}:${access.port_number}/api`)).status, 200);
assert.equal((await fetch(access.access_description)).status, 200, 'the page with its token');
const listed = await listWorkspaces({ query: { cluster_id }, throwOnError: true });
assert.deepEqual([listed.data.total, listed.response.headers.get('X-Total-Count')], [1, '1']);
assert.equal(listed.data.workspaces[0].id, path.workspace_id);

await stopWorkspace({ path, throwOnError: true });
assert.equal((await waitFor(path.workspace_id, 'STOPPED')).access_information, undefined);
await startWorkspace({ path, throwOnError: true });
assert.deepEqual((await waitFor(path.workspace_id, 'RUNNING')).access_information, running.access_information);

await deleteWorkspace({ path, throwOnError: true });
for (;;) {
  const gone = await describeWorkspace({ path });
  if (gone.error) {
    assert.deepEqual([gone.response?.status, gone.error.detail.status], [404, 404]);
    break;
  }
  assert.equal(gone.data?.workspace.workspace_status, 'DELETED');
  await sleep(100);
}
