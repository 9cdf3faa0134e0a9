// Tests real SDKs against every adapter, through a gateway that this script starts:
//
//   node matrix.mjs BIN_DIR
//
// It prints the matrix of clients, features and providers, and fails if that differs from
// matrix.md. Each provider is a simulator that rejects anything outside its published API.
//
//   UPDATE=1           rewrites matrix.md
//   ONLY=TEXT          runs only the rows that contain TEXT
//   SHORT=1            skips the Go SDKs, which take minutes to compile
//   MODELS=gpt,claude  runs only these providers and skips the comparison
//   VERBOSE=1          prints complete errors

import { spawn } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { clients } from './features.mjs';
import { start } from './gateway.mjs';
import { models } from './sim/all.mjs';

const { ONLY = '', MODELS, SHORT, UPDATE, VERBOSE } = process.env;
const file = new URL('matrix.md', import.meta.url);

// outcome runs a feature and returns "ok", or a short description of the client's error.
async function outcome(feature, client, model) {
  try {
    await feature(client, model);
    return 'ok';
  } catch (error) {
    if (VERBOSE) console.error(model, error.message?.slice(0, 600));
    const { code, param, details } = error.error?.error ?? error.error ?? error.data?.error ?? {};
    const status = error.status ?? error.statusCode;
    return status
      ? [status, code ?? details?.error_code, param].filter(Boolean).join(' ')
      : `FAILS: ${String(error.message ?? error)
          .split('\n')[0]
          .slice(0, 60)}`;
  }
}

function row(client, feature, cells) {
  const line = `| ${client} | ${feature} | ${cells.join(' | ')} |`;
  console.log(line);
  return line;
}

async function nodeRows([name, client, features]) {
  const rows = [];
  for (const [feature, run] of Object.entries(features)) {
    if (`${name} ${feature}`.includes(ONLY))
      rows.push(row(name, feature, await Promise.all(models.map((model) => outcome(run, client, model)))));
  }
  return rows;
}

async function goRows({ url, key }) {
  if (SHORT) return [];
  const env = { ...process.env, BULKHEAD_URL: url, BULKHEAD_KEY: key, MODELS: models.join(',') };
  const child = spawn('go', ['run', '.'], {
    cwd: new URL('goclients', import.meta.url),
    env,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const ended = new Promise((resolve) => {
    child.on('close', resolve);
  });
  const rows = [];
  for await (const line of createInterface(child.stdout)) {
    const { client, feature, cells } = JSON.parse(line);
    rows.push(row(client, feature, cells));
  }
  if ((await ended) !== 0) throw new Error('the Go clients failed');
  return rows;
}

const node = await start(process.argv[2]);
try {
  const rows = (await Promise.all([...clients(node.url, node.key).map(nodeRows), goRows(node)])).flat();
  const head = [`| client | feature | ${models.join(' | ')} |`, `|--|--|${'--|'.repeat(models.length)}`];
  const text = readFileSync(file, 'utf8');
  const next = text.replace(/\| client \|[\s\S]*$/, `${[...head, ...rows].join('\n')}\n`);
  const isComplete = !ONLY && !SHORT && !MODELS;
  const changedRows = rows.filter((line) => !MODELS && !text.includes(`${line}\n`));
  if (isComplete && UPDATE) writeFileSync(file, next);
  else if (changedRows.length || (isComplete && next !== text)) {
    console.error(
      `\nThese results differ from scripts/compat/clients/matrix.md; \`make clients UPDATE=1\` updates it.\n${changedRows.join('\n')}`,
    );
    process.exitCode = 1;
  }
} finally {
  await node.stop();
}
process.exit();
