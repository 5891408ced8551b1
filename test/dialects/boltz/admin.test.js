// Tests of Boltz's client boltz-api with the requests that the older client boltz-compute-api doesn't have.
// The tests write every response to responses.ts, with the type that the client declares for the response.
// Then the TypeScript compiler checks both files.
import assert from 'node:assert/strict';
import { appendFileSync, writeFileSync } from 'node:fs';
import test from 'node:test';
import Boltz from 'boltz-api';

const types = Object.entries({
  'POST /admin/workspaces$': 'Boltz.Admin.WorkspaceCreateResponse',
  'GET /admin/workspaces$': 'CursorPageResponse<Boltz.Admin.WorkspaceListResponse>',
  'GET /admin/workspaces/[^/]+$': 'Boltz.Admin.WorkspaceRetrieveResponse',
  'POST /admin/workspaces/[^/]+$': 'Boltz.Admin.WorkspaceUpdateResponse',
  'POST /admin/workspaces/[^/]+/archive$': 'Boltz.Admin.WorkspaceArchiveResponse',
  'GET /admin/workspaces/[^/]+/spending-limit$': 'Boltz.Admin.WorkspaceRetrieveSpendingLimitResponse | null',
  'PUT /admin/workspaces/[^/]+/spending-limit$': 'Boltz.Admin.WorkspaceSetSpendingLimitResponse | null',
  'POST /admin/api-keys$': 'Boltz.Admin.APIKeyCreateResponse',
  'GET /admin/api-keys$': 'CursorPageResponse<Boltz.Admin.APIKeyListResponse>',
  'POST /admin/api-keys/[^/]+/revoke$': 'Boltz.Admin.APIKeyRevokeResponse',
  // The older client boltz-compute-api reads num_requests.
  'GET /admin/usage$': 'OpaqueCursorPageResponse<Boltz.Admin.UsageListResponse & { num_requests: number }>',
  'GET /auth/me$': 'Boltz.AuthMeResponse',
  'GET /cli/version$': 'Boltz.CliVersionResponse',
});
const file = 'responses.ts';
writeFileSync(file, `import Boltz from 'boltz-api';
import type { CursorPageResponse, OpaqueCursorPageResponse } from 'boltz-api/core/pagination';
`);
let count = 0;

/** @type {typeof fetch} */
const recordingFetch = async (url, init) => {
  const response = await fetch(url, init);
  const route = `${init?.method} ${new URL(String(url)).pathname.replace('/compute/v1', '')}`;
  if (response.ok) {
    const type = types.find(([pattern]) => new RegExp(`^${pattern}`).test(route))?.[1];
    assert.ok(type, route);
    appendFileSync(file, `export const response${count++}: ${type} = ${await response.clone().text()};\n`);
  }
  return response;
};

const client = new Boltz({ fetch: recordingFetch });
const { workspaces, apiKeys, usage } = client.admin;

/** @param {number} amount @returns {Boltz.Admin.WorkspaceSetSpendingLimitParams} */
const limitOf = (amount) => ({ type: 'lifetime', limit: { amount, currency: 'MILLI_USD' } });

/** @template T @param {AsyncIterable<T>} list */
const collect = async (list) => {
  /** @type {T[]} */
  const all = [];
  for await (const item of list) all.push(item);
  return all;
};

test('limits', async () => {
  const { id } = await workspaces.create({ name: 'Limits', spending_limit: limitOf(1500) });
  assert.equal((await workspaces.retrieveSpendingLimit(id))?.limit.amount, 1500);
  assert.equal((await workspaces.setSpendingLimit(id, limitOf(0)))?.limit.amount, 0);
  for (const amount of [Number.MAX_SAFE_INTEGER, Math.ceil(Number.MAX_SAFE_INTEGER / 2)]) {
    assert.equal((await workspaces.setSpendingLimit(id, limitOf(2000)))?.limit.amount, 2000);
    assert.equal((await workspaces.setSpendingLimit(id, limitOf(amount)))?.limit.amount, Number.MAX_SAFE_INTEGER);
    assert.equal((await workspaces.retrieveSpendingLimit(id))?.limit.amount, Number.MAX_SAFE_INTEGER);
  }
  await workspaces.update(id, { name: 'Others' });
  await workspaces.retrieve(id);
});

test('API keys', async () => {
  const team = await workspaces.create({ name: 'Keys' });
  const created = await apiKeys.create({ name: 'ci', workspace_id: team.id, allowed_ips: ['127.0.0.1', '::1'], expires_in_days: 1 });
  const details = created.key_details;
  assert.equal(details.workspace_id, team.id);
  assert.deepEqual(details.allowed_ips, ['127.0.0.1', '::1']);
  assert.ok(created.key.startsWith(details.key_prefix));
  assert.deepEqual((await apiKeys.list({ workspace_id: team.id })).data, [details]);

  const own = client.withOptions({ apiKey: created.key });
  const me = await own.auth.me();
  assert.ok(me.principal_type === 'api_key');
  assert.deepEqual([me.api_key_id, me.key_type, me.mode, me.workspace_id], [details.id, 'workspace', 'live', team.id]);
  assert.deepEqual((await collect(own.admin.workspaces.list())).map((w) => w.id), [team.id]);
  assert.equal(await own.admin.workspaces.retrieveSpendingLimit(team.id), null);
  await assert.rejects(own.admin.workspaces.update(team.id, { name: 'x' }), Boltz.PermissionDeniedError);

  for (let i = 0; i < 4; i++) await apiKeys.create({ name: `test ${i}`, mode: 'test' });
  const all = (await collect(apiKeys.list({ limit: 2 }))).map((k) => k.id);
  assert.equal(new Set(all).size, all.length);
  const last = all.at(-1);
  assert.deepEqual((await collect(apiKeys.list({ limit: 1, before_id: last }))).map((k) => k.id), all.slice(0, -1).reverse());

  const elsewhere = await apiKeys.create({ name: 'elsewhere', allowed_ips: ['192.0.2.1'] });
  await assert.rejects(client.withOptions({ apiKey: elsewhere.key }).auth.me(), Boltz.PermissionDeniedError);
  assert.equal((await apiKeys.revoke(details.id)).is_active, false);
  await assert.rejects(own.auth.me(), Boltz.AuthenticationError);
  await workspaces.archive(team.id);
});

test('the caller and the version', async () => {
  const admin = await client.auth.me();
  assert.ok(admin.principal_type === 'api_key' && admin.key_type === 'admin' && admin.workspace_id === null);
  const user = await client.withOptions({ apiKey: process.env.MEMBER_KEY }).auth.me();
  assert.ok(user.principal_type === 'user' && user.user_id === 'ann' && user.organization_memberships[0]?.compute_role === 'member');
  assert.equal((await client.cli.version({ current: '0.57.0', platform: 'linux-amd64' })).update_available, false);
});

// The cluster had two runs: one of two hours, and one of ten seconds.
test('usage', async () => {
  const day = 24 * 3600 * 1000;
  const during = { starting_at: new Date(Date.now() - day).toISOString(), ending_at: new Date(Date.now() + day).toISOString() };
  const days = await collect(usage.list({ ...during, window_size: 'DAY' }));
  const hours = await collect(usage.list({ ...during, window_size: 'HOUR', 'group_by[]': ['workspace_id', 'application'], limit: 1 }));
  for (const windows of [days, hours]) {
    const seconds = windows.reduce((sum, w) => sum + w.quantity, 0);
    assert.ok(seconds >= 7210 && seconds < 7210 + windows.length, 'each window is rounded up');
  }
  const workspace = hours[0]?.workspace_id ?? '';
  assert.ok(hours.length >= 2 && (await workspaces.retrieve(workspace)).is_default);
  const filter = { ...during, window_size: /** @type {const} */ ('DAY') };
  assert.deepEqual(await collect(usage.list({ ...filter, 'workspace_ids[]': [workspace] })), days);
  assert.deepEqual(await collect(usage.list({ ...filter, 'applications[]': 'adme' })), []);
  await assert.rejects(usage.list({ ...filter, ending_at: during.starting_at }), Boltz.UnprocessableEntityError);
});

test('predictions are missing', async () => {
  await assert.rejects(client.predictions.adme.list(), (/** @type {unknown} */ e) =>
    e instanceof Boltz.NotFoundError && /not predictions/.test(e.message));
});
