// Helpers that both browser suites share: Chromium, the CLI, and the checks that every page must pass.
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import axe from 'axe-core';
import { chromium } from 'playwright-core';

const timeout = 120_000; // milliseconds; only a hanging test waits this long
export const file = (path) => fileURLToPath(new URL(`../../../${path}`, import.meta.url));
export const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM,
  args: ['--disable-gpu', '--disable-lcd-text', '--font-render-hinting=none'],
});
export const tally = { pages: 0, figures: 0, axe: 0 };

// until repeats check until it does not throw, and returns its result.
export async function until(check) {
  for (const end = Date.now() + timeout; ; await pause(250)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > end) throw error;
    }
  }
}

const running = [];

// start runs a program until stopAll, waits for its output to match pattern, and returns the match.
export function start(pattern, program, ...args) {
  const child = spawn(program, args);
  let output = '';
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (text) => {
      output += text;
    });
  running.push({ child, ended: once(child, 'exit') });
  return until(() => output.match(pattern) ?? assert.fail(`${program} printed: ${output}`));
}

// stopAll stops the programs that start has started.
export async function stopAll() {
  for (const { child, ended } of running.splice(0)) {
    child.kill();
    await ended;
  }
}

// commandLine returns a function that runs `bulkhead WORDS -o json` and parses the output.
export const commandLine = (addr, token) => async (words) => {
  const { stdout } = await promisify(execFile)(file('bin/bulkhead'), [...words.trim().split(/ +/), '-o', 'json'], {
    env: { BULKHEAD_ADDR: addr, BULKHEAD_TOKEN: token },
  });
  return /^(logs|audit)/.test(words)
    ? stdout
        .split('\n')
        .filter(Boolean)
        .map((line) => JSON.parse(line))
    : JSON.parse(stdout);
};

// newPage returns a page with its own cookies. page.faults collects the events that pages of origin must
// never cause: errors, including Content Security Policy violations, and requests to other hosts.
export async function newPage(origin) {
  const page = await browser.newPage({ baseURL: `${origin}/console/`, viewport: { width: 1440, height: 760 } });
  const ours = (url) => url.startsWith(`${origin}/`);
  page.setDefaultTimeout(timeout);
  page.faults = [];
  page.on('console', (m) => m.type() === 'error' && ours(m.location().url || page.url()) && page.faults.push(m.text()));
  page.on('pageerror', (error) => page.faults.push(error.message));
  page.on(
    'request',
    (r) => !r.isNavigationRequest() && !ours(r.url()) && ours(r.frame().url()) && page.faults.push(r.url()),
  );
  return page;
}

// settled waits until the page and its lazily loaded parts have finished loading.
export async function settled(page) {
  await page.waitForLoadState();
  await page.locator('[data-load]:not([data-state=loaded]), #live-state:not(.ok)').waitFor({ state: 'detached' });
}

// variants lists the color schemes and viewport widths in which pages are checked.
export const variants = [
  ['light', 1440],
  ['dark', 1440],
  ['dark', 375],
  ['light', 375],
];

// inspect checks the page's accessibility and layout in each chosen variant, and saves screenshots.
export async function inspect(page, name, chosen = variants, { fullPage = true } = {}) {
  await settled(page);
  await page.evaluate(axe.source);
  for (const [colorScheme, width] of chosen) {
    const where = `${name}-${colorScheme}-${width}`;
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 760 });
    await until(async () => {
      // A live region may be replaced while axe reads it.
      const violations = await page.evaluate(async () =>
        (await axe.run({ preload: false, resultTypes: ['violations'] })).violations.map(
          (v) => `${v.id}: ${v.nodes[0].html}`,
        ),
      );
      assert.deepEqual(violations, [], `${where}: ${violations}`);
    });
    assert.ok(
      await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth),
      `${where} scrolls sideways`,
    );
    await page.screenshot({
      path: `${process.env.BROWSER_SHOTS}/${where}.png`,
      fullPage,
      caret: 'initial',
    });
    tally.axe++;
  }
  assert.deepEqual(page.faults, [], `${name}: ${page.faults}`);
  tally.pages++;
}
