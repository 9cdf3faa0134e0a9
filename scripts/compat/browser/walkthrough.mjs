// Walks through a team's first day in the console, with a real node, real workers and a real OpenID provider.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { browser, commandLine, file, inspect, variants, newPage, settled, start, stopAll, tally, until } from './browser.mjs';
import { compare } from './figures.mjs';

const dir = mkdtempSync(`${tmpdir()}/console-`);
chmodSync(dir, 0o755); // Workers run under their own user IDs.

async function startProvider() {
  const users = [
    { Email: 'ada@bank.example', Groups: ['admins'] },
    { Email: 'olga@bank.example', Groups: ['leads'] },
  ];
  const [, issuer] = await start(
    /^issuer (\S+)\n/m,
    'node',
    file('scripts/compat/idp/oidc-provider/server.mjs'),
    '0',
    JSON.stringify(users),
  );
  return issuer;
}

async function startNode(issuer) {
  writeFileSync(`${dir}/key`, randomBytes(32).toString('hex'), { mode: 0o600 });
  const roles = [
    { group: 'admins', role: 'platform-admin' },
    { group: 'leads', role: 'tenant-owner', tenant: 'payments' },
  ];
  writeFileSync(
    `${dir}/server.yaml`,
    JSON.stringify({
      node_id: 'n1',
      data_dir: `${dir}/n1`,
      listen: '127.0.0.1:0',
      admin: { listen: '127.0.0.1:0' },
      cluster: { key_file: `${dir}/key` },
      isolation: { mode: 'best-effort' },
      access: {
        token: 'all',
        issuers: [
          {
            issuer,
            client_id: 'bulkhead-cli',
            scopes: ['openid', 'email', 'groups'],
            audiences: { admin: ['bulkhead-cli'] },
            roles,
          },
        ],
      },
    }),
  );
  const [, data, admin] = await start(
    /"data":"(.+?)","admin":"(.+?)"/,
    file('bin/bulkhead'),
    'server',
    '--config',
    `${dir}/server.yaml`,
  );
  const cli = commandLine(`http://${admin}`, readFileSync(`${dir}/n1/admin.token`, 'utf8'));
  await until(() => cli(`apply -f ${file('supervisor/internal/node/dev/demo.yaml')}`));
  return { data: `http://${data}`, origin: `http://${admin}`, cli };
}

// press focuses a link or button using only the Tab key, presses Enter and waits for the next page.
async function press(page, name) {
  const target = await page.getByRole('link', { name }).or(page.getByRole('button', { name })).first().elementHandle();
  for (let tabs = 0; !(await target.evaluate((e) => e === document.activeElement)); tabs++) {
    assert.ok(tabs < 100, `the keyboard does not reach ${name}`);
    await page.keyboard.press('Tab');
  }
  await Promise.all([page.waitForEvent('load'), page.keyboard.press('Enter')]);
}

// submit fills in a form by its labels, inspects the page and submits the form.
async function submit(page, fields, button) {
  for (const [label, value] of Object.entries(fields)) await page.getByLabel(label).fill(value);
  await inspect(page, `walkthrough-${tally.pages}`, [variants[tally.pages % variants.length]]);
  await press(page, button);
}

async function signIn(origin, issuer, email, wanted) {
  const page = await newPage(origin);
  // The provider's pages load a web font.
  await page.route(
    (url) => ![origin, issuer].includes(url.origin),
    (route) => route.abort(),
  );
  await page.goto(wanted);
  await inspect(page, 'sign-in', variants.slice(0, 3));
  await press(page, 'Continue with');
  const forged = await page.request.get('callback?code=stolen&state=guessed');
  assert.equal(forged.status(), 400);
  await page.locator('[name=login]').fill(email);
  await page.locator('[name=password]').fill('any');
  await press(page, 'Sign-in');
  await press(page, 'Continue');
  await page.waitForURL(wanted);
  await page.locator('footer').getByText(email).waitFor();
  return page;
}

async function testDevSignInLink() {
  const [link, origin] = await start(
    /(http:\S+)\/console\/\S+(?=\s)/,
    file('bin/bulkhead'),
    'dev',
    '--ignore-provider-keys',
    '--data',
    `${dir}/dev`,
    '--listen',
    '127.0.0.1:0',
    '--admin-listen',
    '127.0.0.1:0',
  );
  const page = await newPage(origin);
  // A link from another site must not sign the visitor in.
  const lured = await newPage(origin);
  await lured.goto(`data:text/html,<a href="${encodeURIComponent(link)}">prize</a>`);
  await lured.getByText('prize').click();
  await until(async () => assert.notEqual(await lured.locator('#link').inputValue(), ''));
  await inspect(lured, 'lured', [variants[0]]);
  await lured.close();
  await page.goto(link, { waitUntil: 'commit' });
  await page.waitForURL('overview');
  await inspect(page, 'dev', [variants[0]]);
  const bytes = await page.evaluate(() =>
    performance.getEntries().reduce((sum, e) => sum + (e.encodedBodySize ?? 0), 0),
  );
  assert.ok(bytes > 0 && bytes < 100_000, `the first page has ${bytes} bytes`);
  // The Content Security Policy is enforced, and this suite detects violations.
  await assert.rejects(
    page.evaluate(() => {
      document.body.innerHTML = '<b>injected</b>';
    }),
    /TrustedHTML/,
  );
  await page.evaluate(() => document.body.setAttribute('style', 'color: red'));
  await until(() => assert.match(page.faults.join(), /Content Security Policy/));
  await page.close();
  await stopAll();
}

async function testFirstDay() {
  const issuer = await startProvider();
  const { data, origin, cli } = await startNode(issuer);
  const ada = await signIn(origin, issuer, 'ada@bank.example', 'tenants');
  await press(ada, 'Create a tenant');
  await submit(
    ada,
    { Name: 'payments', Owner: 'olga@bank.example', 'Cost center': 'CC-7', 'Daily budget': '0.0000001' },
    'Show the plan',
  );
  await submit(ada, { 'to confirm': 'payments' }, 'Apply the plan');

  const olga = await signIn(origin, issuer, 'olga@bank.example', 'keys');
  await press(olga, 'Create a key');
  await submit(olga, { Label: 'checkout' }, 'Create a key');
  const key = await olga.locator('#secret').inputValue();
  await submit(olga, {}, 'Requests');
  await settled(olga);
  async function sendRequest() {
    const body = JSON.stringify({
      model: 'echo',
      stream: true,
      messages: [{ role: 'user', content: '[[echo latency=40ms chunks=5 delay=10ms]] one two three four five' }],
    });
    const response = await fetch(`${data}/v1/chat/completions`, {
      method: 'POST',
      body,
      headers: { authorization: `Bearer ${key}`, 'content-type': 'application/json' },
    });
    await response.text();
    return { status: response.status, id: response.headers.get('x-request-id') };
  }
  await olga
    .locator(`#${(await sendRequest()).id}`)
    .getByText('refused limit')
    .waitFor();

  await press(ada, 'Change limits');
  await submit(ada, { 'Daily budget': '25.00' }, 'Show the plan');
  await submit(ada, { 'to confirm': 'payments' }, 'Apply the plan');
  await ada.goto('requests');
  await settled(ada);
  const served = await sendRequest();
  for (const page of [olga, ada]) await page.locator(`#${served.id}`).getByText('served').waitFor();

  for (const screen of ['overview', 'tenant', 'requests', 'request', 'keys', 'routes', 'gpus', 'cluster', 'audit']) {
    const [page, role] = ['gpus', 'cluster'].includes(screen) ? [ada, 'admin'] : [olga, 'owner'];
    await until(() =>
      compare(page, `${screen}?tenant=payments${screen === 'request' ? `&request=${served.id}` : ''}`, cli, role),
    );
    await inspect(page, `walkthrough-${screen}`, [variants[0]]);
  }
  assert.ok((await cli('tenant worker payments')).memory_bytes > 1 << 20);
  await press(olga, 'Verify');
  await olga.getByText('The audit log is intact').waitFor();
  await submit(olga, {}, 'Launch check');
  await press(olga, 'Check app');
  await submit(olga, { Model: 'echo', 'to confirm': 'app' }, 'Run the launch check');
  await olga
    .getByRole('row', { name: /limit enforced.* ok / })
    .first()
    .waitFor();
  await olga.getByRole('row', { name: /limits present prod FAIL/ }).waitFor();

  await submit(olga, {}, 'API keys');
  await press(olga, /^Revoke/);
  await submit(olga, { 'to confirm': new URL(olga.url()).searchParams.get('id'), Reason: 'leaked' }, 'Revoke the key');
  assert.equal((await sendRequest()).status, 401);
  await until(async () =>
    assert.ok(
      (await cli('audit --tenant payments --action revoke-key')).some(
        (r) => r.reason === 'leaked' && r.actor.name === 'olga@bank.example',
      ),
    ),
  );
  await press(olga, 'Sign out');
  await olga.goto('keys');
  assert.match(olga.url(), /sign-in/);
}

try {
  await testDevSignInLink();
  await testFirstDay();
  console.log('walkthrough:', tally);
} finally {
  await browser.close();
  await stopAll();
  rmSync(dir, { recursive: true, force: true });
}
