// Compares every number on a console screen with the output of the CLI. Numbers are <data> elements.
import assert from 'node:assert/strict';
import { settled, tally } from './browser.mjs';

// anyValue matches every number. It stands for values that change between any two reads.
const anyValue = 'any';

const pick = (rows, fields) =>
  [rows ?? []]
    .flat()
    .slice(0, 50)
    .flatMap((row) =>
      fields
        .split(' ')
        .map((f) => row[f])
        .filter((v) => v !== undefined),
    );
const plotted = (rows) =>
  pick(
    rows.filter((r) => r.currency),
    'requests cost',
  );

// requests returns the requests that a role can see: the tenant's own log, or the platform-wide list.
async function requests({ cli, role, tenant, scope }, flags = '') {
  if (['owner', 'power', 'token'].includes(role) && tenant)
    return cli(`logs ${scope} ${flags} ${role === 'power' ? '--env test' : ''}`);
  return (await cli(`logs ${flags || '--since 1h'}`)).filter((r) => !tenant || r.tenant === tenant);
}

// expected has a function for each screen that returns its numbers in order. Other screens must have none.
const expected = {
  async overview({ cli, scope }) {
    const o = await cli(`overview ${scope}`);
    const errors = 'failed timed_out refused_limit refused_policy refused_auth cancelled unpriced unknown';
    for (const row of [...o.totals, ...o.top])
      for (const f of `cost requests served ${errors}`.split(' ')) row[f] ??= 0;
    return [
      pick(o.totals, `cost cost_before ${o.totals[0].budget ? 'budget_used budget' : ''} requests served`),
      o.latency.requests ? pick(o.latency, 'p50_ms p99_ms requests') : [],
      plotted(await cli(`usage report ${scope} --by hour --from yesterday --utc`)),
      pick(o.totals, errors),
      o.tenants,
      pick(o.top, 'requests cost_before cost budget'),
    ];
  },
  async tenant({ cli, tenant, scope }) {
    const days = `${scope} --from ${new Date(Date.now() - 29 * 864e5).toISOString().slice(0, 10)}`;
    const by = async (name) =>
      pick(
        (await cli(`usage report ${days} --by ${name}`)).sort((a, b) => b.cost - a.cost),
        'requests cost',
      );
    const worker = pick(await cli(`tenant worker ${tenant}`), 'memory_bytes starts crashes');
    return [
      pick(await cli(`limits ${scope}`), 'left used held max'),
      plotted(await cli(`usage report ${days} --by day`)),
      worker,
      await by('project'),
      await by('model'),
      await by('key'),
    ];
  },
  requests: async (at) => pick(await requests(at), 'latency_ms input_tokens output_tokens cost'),
  async request(at) {
    const [r] = await requests(at, `--request ${at.query.get('request')}`);
    const sent = r.tried ? r.tried.at(-1).start_ms + r.tried.at(-1).latency_ms : r.queue_ms;
    const responseTimes = r.stream && r.first_ms ? [r.first_ms - sent, r.latency_ms - r.first_ms] : r.latency_ms - sent;
    return [
      r.latency_ms,
      r.queue_ms,
      pick(r.tried, 'latency_ms'),
      responseTimes,
      pick(r, 'attempts status input_tokens output_tokens cost'),
    ];
  },
  keys: async ({ cli, scope }) => [
    pick(
      (await cli(`key list ${scope}`)).filter((k) => !k.revoked_at),
      'requests',
    ),
    pick(await cli(`key rotations ${scope}`), 'requests_since'),
  ],
  routes: async ({ cli, scope }) =>
    pick(
      (await cli(`usage report ${scope} --by provider,upstream_model --from today`)).filter((r) => r.provider),
      'served failed timed_out',
    ),
  models: async ({ cli, scope }) => pick((await cli(`models ${scope}`)).models, 'context'),
  async gpus({ cli, role, tenant, scope }) {
    const gpus = ['admin', 'auditor', 'token'].includes(role)
      ? (await cli('gpu list')).nodes.flatMap((n) => n.gpus ?? [])
      : [];
    return [
      gpus.map((c) => [c.memory_bytes, pick(c.free, 'count')]),
      tenant ? pick((await cli(`gpu models ${scope}`)).models, 'requests waiting') : [],
    ];
  },
  async cluster({ cli }) {
    const c = await cli('cluster status');
    // Opening the screen is audited, and that write to the Raft log changes the fsync percentile.
    const nodes = c.nodes.map((n) => ({ ...n, lease_left_ms: anyValue, fsync_p99_ms: anyValue }));
    return [
      c.term,
      c.failure_tolerance,
      c.under_replicated,
      pick(nodes, 'tenants lease_left_ms lag replica_lag fsync_p99_ms'),
      pick(
        c.nodes.filter((n) => n.draining),
        'tenants',
      ),
    ];
  },
  audit: async ({ cli, scope }) => pick(await cli(`audit ${scope} --changes`), 'seq'),
  async statement({ cli, scope, query }) {
    const s = await cli(`statement show ${query.get('month')} ${scope}`);
    return [pick(s.totals, 'cost'), s.receipts, pick(s.lines, 'requests input_tokens output_tokens cost')];
  },
};

// compare opens url and compares its numbers with the output of cli. It fails if they change in between, as
// they do on the hour. The memory of a running process changes constantly, so it may differ by half.
export async function compare(page, url, cli, role) {
  assert.equal((await page.goto(url)).status(), 200, url);
  await settled(page);
  const shown = await page.$$eval('data', (all) =>
    all.map((d) => ({ value: d.value, text: d.textContent, memory: !!d.closest('#memory') })),
  );
  const { pathname, searchParams: query } = new URL(page.url());
  const tenant = query.get('tenant');
  const want = (
    (await expected[pathname.split('/').pop()]?.({
      cli,
      role,
      query,
      tenant,
      scope: tenant ? `--tenant ${tenant}` : '',
    })) ?? []
  )
    .flat(3)
    .map(String);
  const got = shown.map(({ value, memory }, i) =>
    want[i] === anyValue || (memory && Math.abs(value - want[i]) < want[i] / 2) ? want[i] : value,
  );
  assert.deepEqual(got, want, `${url} as ${role}:\n${got}\nthe command line:\n${want}`);
  for (const { value, text } of shown) {
    const [digits, unit] = text.replaceAll(',', '').split(' ');
    const exact = value / ({ MiB: 2 ** 20, GiB: 2 ** 30 }[unit] ?? 1);
    assert.ok(
      Math.abs(digits - exact) <= 0.501 * 10 ** -(digits.split('.')[1]?.length ?? 0),
      `${url} shows ${value} as ${text}`,
    );
  }
  tally.figures += shown.length;
}
