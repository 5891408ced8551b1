import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';

import { client } from './client/client.gen.ts';
import { describeWorkspace } from './client/sdk.gen.ts';
import type { DescribeWorkspaceResponse } from './client/types.gen.ts';

type Workspace = DescribeWorkspaceResponse['workspace'];

client.setConfig({
  baseUrl: `${process.env.BERTH_URL}/v1`,
  headers: { Authorization: `Bearer ${process.env.BERTH_KEY}`, 'User-Agent': 'OpenAPI-Generator/1.23.0/python' },
});

// waitFor returns a workspace when it has a status. The test that runs the program limits the time.
export async function waitFor(workspace_id: string, status: Workspace['workspace_status']): Promise<Workspace> {
  for (;;) {
    const { data } = await describeWorkspace({ path: { workspace_id }, throwOnError: true });
    if (data.workspace.workspace_status === status) return data.workspace;
    assert.notEqual(data.workspace.workspace_status, 'FAILED', JSON.stringify(data.workspace));
    await sleep(100);
  }
}
