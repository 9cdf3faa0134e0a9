// Checks the console on `bulkhead dev --demo`, and takes the pictures for the documentation: screenshots, and a screen
// of `bulkhead top` as SVG.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { promisify } from 'node:util';
import { browser, commandLine, file, inspect, newPage, start, stopAll, tally, until, variants } from './browser.mjs';

const dir = mkdtempSync(`${tmpdir()}/demo-`);
chmodSync(dir, 0o755); // Workers run under their own user IDs.

// captureTop returns the lines of a screen of `bulkhead top`, after enough updates to fill its sparklines.
async function captureTop(env) {
  const command = `stty cols 110 rows 24; timeout --foreground --preserve-status -s INT 23 ${file('bin/bulkhead')} top`;
  const { stdout } = await promisify(execFile)('script', ['-qec', command, '/dev/null'], { env });
  const screens = [...stdout.matchAll(/\x1b\[H(.*?)\x1b\[J/gs)];
  return screens.at(-1)[1].split('\x1b[K\r\n');
}

// Size of a terminal cell and of the margin in the SVG, in pixels.
const cell = { width: 8, height: 20 };
const margin = 16;
const bars = '▁▂▃▄▅▆▇█';
const styles = { 1: ' font-weight="bold"', 31: ' fill="#ff8a80"', 33: ' fill="#ffd180"' }; // by ANSI code
const plainText = (line) => line.replace(/\x1b\[\d*m/g, '');

// lineToSVG places each word by its column and draws sparklines as rectangles, so that the font does not matter.
function lineToSVG(line, row) {
  const y = 30 + row * cell.height;
  const shapes = [...plainText(line).matchAll(/[▁-█]|[^\s▁-█]+/g)].map(({ 0: word, index: column }) => {
    const x = margin + column * cell.width;
    const height = 2 * (bars.indexOf(word) + 1);
    return height
      ? `<rect x="${x}" y="${y + 2 - height}" width="${cell.width - 1}" height="${height}"/>`
      : `<text x="${x}" y="${y}">${word}</text>`;
  });
  return `<g${styles[line.match(/\x1b\[(\d+)m/)?.[1]] ?? ''}>${shapes.join('')}</g>`;
}

function screenToSVG(lines) {
  const width = 2 * margin + cell.width * Math.max(...lines.map((line) => plainText(line).length));
  const height = 2 * margin + cell.height * lines.length;
  const font = 'font-family="ui-monospace,Menlo,Consolas,DejaVu Sans Mono,monospace" font-size="13"';
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" ${font} fill="#d8dee9">`,
    '<title>A screen of bulkhead top during make demo, captured from a terminal</title>',
    `<rect width="${width}" height="${height}" rx="8" fill="#181b21"/>`,
    ...lines.map(lineToSVG),
    '</svg>\n',
  ].join('\n');
}

async function inspectDemo() {
  const [, link, origin, month] = await start(
    /((http:\S+)\/console\/\S+)\s.*statement show (\S+).*now serves/s,
    file('bin/bulkhead'),
    ...['dev', '--demo', '--ignore-provider-keys', '--data', `${dir}/data`, '--listen', '127.0.0.1:0', '--admin-listen', '127.0.0.1:0'],
  );
  const [, token] = readFileSync(`${dir}/data/dev.env`, 'utf8').match(/^BULKHEAD_TOKEN=(.*)/m);
  const cli = commandLine(origin, token);
  const top = await captureTop({ ...process.env, BULKHEAD_ADDR: origin, BULKHEAD_TOKEN: token, TERM: 'xterm', NO_COLOR: '' });

  const page = await newPage(origin);
  await page.goto(link, { waitUntil: 'commit' });
  await page.waitForURL('overview');
  await page.getByText('spike').first().waitFor();
  await inspect(page, 'demo/overview', variants.slice(0, 2));

  const masked = await until(async () => {
    const found = (await cli('logs --tenant support --limit 20')).find((r) => r.content && !r.stream);
    return found ?? assert.fail('no request of the live traffic has logged content');
  });
  const screens = {
    tenant: ['tenant?tenant=engineering', 'chat-large'],
    requests: ['requests?tenant=engineering&model=chat-large', 'coding/prod'],
    request: [`request?tenant=support&request=${masked.request_id}&content=true`, 'card:1 email:1'],
    statement: [`statement?tenant=engineering&month=${month}`, 'simulated-demo'],
  };
  for (const [name, [url, text]] of Object.entries(screens)) {
    await page.goto(url);
    await page.locator('main').getByText(text).first().waitFor();
    await inspect(page, `demo/${name}`, variants.slice(0, 1), { fullPage: name !== 'requests' });
  }
  writeFileSync(`${process.env.BROWSER_SHOTS}/demo/top.svg`, screenToSVG(top));
}

try {
  await inspectDemo();
  console.log('demo:', tally);
} finally {
  await browser.close();
  await stopAll();
  rmSync(dir, { recursive: true, force: true });
}
