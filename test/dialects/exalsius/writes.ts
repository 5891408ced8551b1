// Creates as many workspaces as WRITES says, one after the other, and prints the id in each response. The
// program repeats no request.
import { createWorkspace } from './client/sdk.gen.ts';
import './common.ts'; // points the client at berth

for (let i = 0; i < Number(process.env.WRITES); i++) {
  const made = await createWorkspace({
    body: {
      name: `box-${i}`, cluster_id: process.env.CLUSTER!, template: { name: 'demo', variables: {} },
      resources: { gpu_count: 2, cpu_cores: 1, memory_gb: 1, storage_gb: 1 },
    },
    throwOnError: true,
  });
  console.log(made.data.workspace_id);
}
