// Checks every console screen for every role. The browser test of supervisor/internal/console runs this script
// against its sample data. One role checks each screen in all variants. The other roles rotate through the
// variants, or check all of them with FULL=1.
import assert from 'node:assert/strict';
import { browser, commandLine, inspect, variants, newPage, tally, until } from './browser.mjs';
import { compare } from './figures.mjs';

const [origin, request, month] = process.argv.slice(2);
const commonScreens = 'overview tenant keys users policies routes models gpus tenants';
const roles = {
  admin: `${commonScreens} requests request cluster audit statements statement launch`,
  owner: `${commonScreens} requests request audit statements statement launch`,
  auditor: `${commonScreens} requests request cluster audit statements statement`,
  power: `${commonScreens} requests`,
  user: commonScreens,
};
const shownByOwner = ['requests', 'request', 'users'];
const acrossTenants = ['overview', 'tenants', 'policies', 'routes', 'cluster', 'statements'];
const unlisted = { request: `&request=${request}`, statement: `&month=${month}` };

async function walk(role, screens) {
  const cli = commandLine(origin, role);
  const page = await newPage(origin);
  await page.goto((await cli('console')).link, { waitUntil: 'commit' });
  await page.waitForURL('overview');
  const listed = await page.$$eval('nav a', (all) => all.map((a) => a.pathname.split('/').pop()));
  const isListed = (screen) => (screen === 'tenants' ? ['admin', 'auditor'].includes(role) : !(screen in unlisted));
  assert.deepEqual(listed.sort(), screens.filter(isListed).sort());
  for (const screen of screens) {
    const url =
      role === 'admin' && acrossTenants.includes(screen) ? screen : `${screen}?tenant=fraud${unlisted[screen] ?? ''}`;
    await until(() => compare(page, url, cli, role));
    const first = role === (shownByOwner.includes(screen) ? 'owner' : 'admin');
    await inspect(
      page,
      `${screen}-${role}`,
      first || process.env.FULL ? variants : [variants[tally.pages % variants.length]],
    );
  }
  if (role === 'admin') {
    // A drain must appear without a reload.
    await page.goto('cluster');
    await cli('cluster drain n2');
    await page.getByRole('heading', { name: 'Draining n2' }).waitFor();
  }
  await page.close();
}

try {
  for (const [role, screens] of Object.entries(roles)) await walk(role, screens.split(' '));
  console.log('screens:', tally);
} finally {
  await browser.close();
}
