// Tests of Boltz's unchanged clients with a berth server. CLIENT is the name of the client's package. The
// client reads the address of the server and the key of a cluster admin from its own variables. MEMBER_KEY
// is the key of another user.
import assert from 'node:assert/strict';
import test from 'node:test';

const { default: Boltz } = await import(process.env.CLIENT);

// asked is the number of sent requests, with the repetitions by the client.
let asked = 0;
const counting = (url, init) => {
  asked++;
  return fetch(url, init);
};
const client = new Boltz({ fetch: counting });
const member = client.withOptions({ apiKey: process.env.MEMBER_KEY });
const { workspaces } = client.admin;
const path = '/compute/v1/admin/workspaces';
const missing = '01980000-0000-7000-8000-0000000000ff';
const week = { unit: 'days', value: 7 };

const refused = async (request, kind, status, code, requests = 1) => {
  asked = 0;
  const error = await request().then(() => assert.fail('it was not refused'), (e) => e);
  assert.ok(error instanceof kind, `${error}`);
  assert.equal(error.status, status);
  assert.equal(error.error.code, code);
  assert.ok(error.error.message);
  assert.equal(asked, requests, 'requests sent');
  return error;
};

if (process.env.LEADERLESS) {
  test('a write without a leader is tried again after a while', () =>
    refused(() => workspaces.create({}, { maxRetries: 1 }), Boltz.InternalServerError, 503, 'internal_error', 2));
} else {
  test('create, get, update, archive', async () => {
    const made = await workspaces.create({ name: 'Team Alpha', data_retention: { unit: 'hours', value: 336 } });
    assert.deepEqual(Object.keys(made).sort(),
      ['archived_at', 'created_at', 'data_retention', 'id', 'is_default', 'name', 'updated_at']);
    assert.equal(made.name, 'Team Alpha');
    assert.deepEqual(made.data_retention, { unit: 'hours', value: 336 });
    assert.equal(made.archived_at, null);
    assert.equal(made.is_default, false);
    assert.deepEqual(await workspaces.retrieve(made.id), made);

    const updated = await workspaces.update(made.id, { name: null, data_retention: week });
    assert.equal(updated.name, null);
    assert.deepEqual(updated.data_retention, week);
    assert.ok(Date.parse(updated.updated_at) >= Date.parse(made.updated_at));

    const archived = await workspaces.archive(made.id);
    assert.ok(Date.parse(archived.archived_at));
    assert.deepEqual(await workspaces.retrieve(made.id), archived);
  });

  test('spending limit', async () => {
    const { id } = await workspaces.create({ data_retention: week });
    const limit = `${path}/${id}/spending-limit`;
    const ask = (amount) => ({ type: 'lifetime', limit: { amount, currency: 'MILLI_USD' } });
    const set = { ...ask(1500), accrued_usage: { amount: 0, currency: 'MILLI_USD' } };
    assert.equal(await client.get(limit), null);
    assert.deepEqual(await client.put(limit, { body: ask(1500) }), set);
    assert.deepEqual(await client.get(limit), set);
    const unlimited = { ...set, ...ask(Number.MAX_SAFE_INTEGER) };
    assert.deepEqual(await client.put(limit, { body: ask(Number.MAX_SAFE_INTEGER) }), unlimited);
    assert.deepEqual(await client.get(limit), unlimited);
    await refused(() => client.put(limit, { body: ask(-1) }), Boltz.UnprocessableEntityError, 422, 'bad_request');
  });

  test('pages, both ways', async () => {
    const made = [];
    for (let i = 0; i < 250; i++) made.push((await workspaces.create({ name: `page ${i}`, data_retention: week })).id);

    const forward = [];
    asked = 0;
    for await (const w of workspaces.list()) forward.push(w.id);
    assert.equal(asked, Math.ceil(forward.length / 100));
    assert.deepEqual(forward.slice(-250), made);

    // Boltz's client in Go pages backward like this: it requests the page before the first id of the last page.
    const backward = [];
    let page = { first_id: forward.at(-1), has_more: true };
    while (page.has_more) {
      page = await client.get(path, { query: { before_id: page.first_id, limit: 40 } });
      backward.unshift(...page.data.map((w) => w.id));
    }
    assert.deepEqual(backward, forward.slice(0, -1));

    // If the first request has a before_id, boltz-api pages backward, and the older client boltz-compute-api
    // pages forward up to this id.
    const before = forward.slice(0, forward.indexOf(made[10]));
    const pages = [];
    for (let end = before.length; end > 0; end -= 5) pages.push(...before.slice(Math.max(0, end - 5), end));
    const found = [];
    for await (const w of workspaces.list({ before_id: made[10], limit: 5 })) found.push(w.id);
    assert.deepEqual(found, process.env.CLIENT === 'boltz-api' ? pages : pages.slice(0, 5));

    const named = [];
    for await (const w of workspaces.list({ limit: 10 }, { query: { name: 'PAGE 1', limit: 10 } })) named.push(w.name);
    assert.equal(named.length, 111 * (forward.length > 500 ? 2 : 1));
  });

  test('every kind of refusal', async () => {
    const nobody = client.withOptions({ apiKey: 'berth_none_none' });
    await refused(() => client.post(path, { body: '{', headers: { 'content-type': 'application/json' } }), Boltz.BadRequestError, 400, 'bad_request');
    await refused(() => nobody.admin.workspaces.list(), Boltz.AuthenticationError, 401, 'unauthorized');
    await refused(() => member.admin.workspaces.create({ data_retention: week }), Boltz.PermissionDeniedError, 403, 'forbidden');
    await refused(() => workspaces.retrieve(missing), Boltz.NotFoundError, 404, 'not_found');
    const error = await refused(() => workspaces.create({ data_retention: { unit: 'days', value: 15 } }), Boltz.UnprocessableEntityError, 422, 'bad_request');
    assert.ok(error.error.details['data_retention.value']);

    // The client must not repeat a request after a conflict.
    const all = await workspaces.list();
    const byDefault = all.data.find((w) => w.is_default);
    await refused(() => workspaces.archive(byDefault.id), Boltz.ConflictError, 409, 'conflict');

    assert.deepEqual((await member.admin.workspaces.list()).data, []);
    await refused(() => member.admin.workspaces.retrieve(byDefault.id), Boltz.NotFoundError, 404, 'not_found');
  });
}
